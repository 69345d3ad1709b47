"""Installs the package as root and checks that the service starts."""

from kit import check, main, run


@check("the package is installed and the service is up")
def install():
    # As some distributions have it: layers that refer to those below, which no snapshot may.
    run("modprobe overlay && for name in redirect_dir metacopy; do echo Y > /sys/module/overlay/parameters/$name; done")
    # As on a machine that is shared: an account may use so much in all.
    folder = "/etc/systemd/system/user-.slice.d"
    run(f"mkdir -p {folder} && printf '[Slice]\\nMemoryMax=1500M\\n' > {folder}/50-memory.conf && systemctl daemon-reload")
    package = "/files/prism.deb"
    assert "ca-certificates" in run(f"dpkg-deb --field {package} Depends")
    run(f"apt-get install -q -y {package} 2>&1 < /dev/null", timeout=300)
    run("systemctl is-active prismd")
    run("prismctl info")


@check("root can run a job without the server")
def local():
    # What this leaves must not be in the way of other accounts.
    run("cd $(mktemp -d) && prismctl example hello-job && prismctl run --local hello-job/job.yaml")


main()
