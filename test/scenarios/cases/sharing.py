import prism
from outside import effect


@prism.step(on_crash="retry")
def commit(name: str, version: int) -> None:
    prism.current_step().set_key(name, "committed", if_version=version)
    prism.current_step().send(name, "once")
    effect("commit")


@prism.agent
def sharing() -> dict:
    name = prism.info().name
    version = prism.set_key(name, "first", if_version=0).version
    stale = prism.set_key(name, "second", if_version=0).ok
    commit(name, version)
    watched = prism.watch_key(name, version).value
    prism.subscribe(name)
    prism.publish(name, "news")
    prism.timer("tick", "100ms")
    mail = [prism.receive().body for _ in range(3)]
    prism.timer("tick", None)
    prism.delete_key(name)
    return {"stale": stale, "watched": watched, "mail": mail, "deleted": prism.get_key(name).version}


main = sharing
