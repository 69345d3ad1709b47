"""Wraps a Django application, and fills in the deployment settings that a new project lacks."""

import logging
import os
import sys
from typing import Any

from django.conf import settings
from django.utils.log import RequireDebugTrue
from gunicorn.util import import_app
from whitenoise import WhiteNoise

ROUTE_PROXY = "10.212.0.1"


def accept_routed_hosts() -> None:
    # The proxy is trusted only if every request passes a route, which has checked the host name.
    if settings.ALLOWED_HOSTS or ROUTE_PROXY not in os.environ.get("FORWARDED_ALLOW_IPS", "").split(","):
        return
    print("ALLOWED_HOSTS is empty: accepting the hosts of the routes, with DEBUG off", file=sys.stderr)
    settings.ALLOWED_HOSTS = ["*"]
    settings.DEBUG = False


def log_errors() -> None:
    # Without DEBUG, Django's default logging only mails its errors.
    if not settings.LOGGING:
        for handler in logging.getLogger("django").handlers:
            handler.filters = [it for it in handler.filters if not isinstance(it, RequireDebugTrue)]


def with_static_files(application: Any) -> Any:
    from django.apps import apps
    from django.contrib.staticfiles.finders import get_finders

    url = settings.STATIC_URL or ""
    is_local = url.startswith("/") and not url.startswith("//")
    is_served = any(name.startswith("whitenoise.") for name in settings.MIDDLEWARE)
    if is_served or not is_local or not apps.is_installed("django.contrib.staticfiles"):
        return application
    server = WhiteNoise(application)
    storages = [storage for finder in get_finders() for storage in getattr(finder, "storages", {}).values()]
    # Django uses the first match, and WhiteNoise the last.
    for storage in reversed(storages):
        if os.path.isdir(storage.location):
            server.add_files(storage.location, prefix=url + (getattr(storage, "prefix", None) or ""))
    return server


def load(name: str) -> Any:
    application = import_app(name)
    accept_routed_hosts()
    log_errors()
    return with_static_files(application)
