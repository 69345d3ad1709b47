//! Which packages of a base interpreter are left out of an upload.

use std::os::unix::fs::symlink;

use super::*;

const SITE: &str = "lib/python3.12/site-packages";

struct TestVenv {
    _dir: tempfile::TempDir,
    base: PathBuf,
    venv: PathBuf,
}

impl TestVenv {
    fn at(venv: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().canonicalize().unwrap();
        let (base, venv) = (top.join("base"), top.join(venv));
        for root in [&base, &venv] {
            fs::create_dir_all(root.join(SITE).join("package")).unwrap();
            fs::create_dir_all(root.join("bin")).unwrap();
        }
        for file in ["bin/python", "lib/python3.12/os.py"] {
            fs::write(base.join(file), "").unwrap();
        }
        symlink(base.join("bin/python"), venv.join("bin/python")).unwrap();
        let settings = "include-system-site-packages = false\n";
        fs::write(venv.join("pyvenv.cfg"), settings).unwrap();
        Self {
            _dir: dir,
            base,
            venv,
        }
    }

    fn hidden(&self, texts: &[&str]) -> Vec<PathBuf> {
        let mut uploaded = vec![self.base.clone(), self.venv.clone()];
        uploaded.dedup_by(|inner, outer| inner.starts_with(outer));
        hidden_from(&self.venv, &uploaded, texts, &[])
    }
}

#[test]
fn settings_are_read_as_python_reads_them() {
    for (settings, is_included) in [
        ("include-system-site-packages = false", false),
        ("Include-System-Site-Packages=TRUE \r\n", true),
        ("include-system-site-packages = yes", false),
        ("home = /opt/python/bin", true),
        ("# include-system-site-packages = false", true),
        (
            "include-system-site-packages = false\ninclude-system-site-packages = true",
            true,
        ),
    ] {
        assert_eq!(includes_base(settings), is_included, "{settings}");
    }
}

#[test]
fn the_upload_does_not_grow_with_the_hidden_packages() {
    let sizes = [1, 200].map(|modules| {
        let it = TestVenv::at("venv");
        for n in 0..modules {
            fs::write(it.base.join(SITE).join(format!("package/m{n}.py")), "").unwrap();
        }
        let manifest = super::super::scan::environment(&it.base, false, &it.hidden(&[]));
        manifest.unwrap().entries.len()
    });
    assert_eq!(sizes[0], sizes[1]);
}

#[test]
fn a_job_that_names_the_base_keeps_its_packages() {
    for venv in ["venv", "base/envs/app"] {
        let it = TestVenv::at(venv);
        let search_path = |dir: &Path| format!("{}/bin:/usr/bin", dir.display());
        assert_eq!(it.hidden(&[&search_path(&it.venv)]), [it.base.join(SITE)]);
        assert!(it.hidden(&[&search_path(&it.base)]).is_empty());
    }
}

#[test]
fn a_path_inside_the_packages_keeps_them_only_in_a_search_path() {
    let it = TestVenv::at("venv");
    let package = it.base.join(SITE).join("package").display().to_string();
    assert!(!it.hidden(&[&format!("test -e {package}")]).is_empty());
    assert!(it.hidden(&[&format!("PYTHONPATH={package}")]).is_empty());
}

#[test]
fn a_path_file_that_leads_to_the_packages_keeps_them() {
    let it = TestVenv::at("venv");
    for (line, is_kept) in [
        ("import _virtualenv".to_owned(), false),
        (it.base.join(SITE).display().to_string(), true),
        (format!("../../../../base/{SITE}"), true),
        ("import site, sys; site.main(sys.base_prefix)".into(), true),
    ] {
        fs::write(it.venv.join(SITE).join("extra.pth"), &line).unwrap();
        assert_eq!(it.hidden(&[]).is_empty(), is_kept, "{line}");
    }
}

#[test]
fn a_link_into_the_packages_keeps_them() {
    let it = TestVenv::at("venv");
    let package = it.base.join(SITE).join("package");
    symlink(package, it.venv.join(SITE).join("linked")).unwrap();
    assert!(it.hidden(&[]).is_empty());
}

#[test]
fn a_link_to_a_script_of_the_base_keeps_its_packages() {
    let it = TestVenv::at("venv");
    fs::write(it.base.join("bin/black"), "").unwrap();
    symlink(it.base.join("bin/black"), it.venv.join("bin/black")).unwrap();
    assert!(it.hidden(&[]).is_empty());
}
