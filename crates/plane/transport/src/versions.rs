//! Encodes session messages for each supported protocol version, omitting what a version lacks. Version 1 has
//! no leases and uses spec format 1. Version 2 lists every run when a session opens. Versions 2 and 3 use
//! spec format 2; versions 4 and 5 use formats 4 and 5.

use bytes::Bytes as Blob;
use prism_protocol::{JobBundle, ToControl, ToWorker};
use prism_spec::JobSpec;
use prism_types::{JobId, Keyed};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The oldest and the newest version that this program speaks: its own, and those of the releases before.
pub(crate) const OURS: (u16, u16) = (1, 9);

/// The first version that has leases.
pub(crate) const LEASES: u16 = 2;

/// The first version in which what both ends see the same is not said.
pub(crate) const RESUMES: u16 = 3;
/// The first version with channels, named snapshots, and sandboxes that keep their files.
pub(crate) const CHANNELS: u16 = 7;
/// The first version in which output and snapshots are removed by rule.
pub(crate) const RETENTION: u16 = 8;
/// The first version with contents, secrets and attachments.
pub(crate) const STAGING: u16 = 9;

/// The form of specs in a version.
fn form_in(version: u16) -> u8 {
    match version {
        ..LEASES => 1,
        LEASES..=RESUMES => 2,
        4 => 4,
        5 => 5,
        6..STAGING => 9,
        _ => JobSpec::FORMS,
    }
}

/// Place of [`ToWorker::Job`] among its variants, which is its first byte.
const JOB: u8 = 1;

/// A message of a session.
pub(crate) trait Message: Serialize + DeserializeOwned {
    /// It as written in a version; `None` if that cannot say it.
    fn write(&self, version: u16) -> Option<Vec<u8>>;

    /// What was written in a version.
    fn read(version: u16, bytes: &[u8]) -> Option<Self>;
}

fn since_of_report(said: &ToControl) -> u16 {
    match said {
        ToControl::Renew { .. } => LEASES,
        ToControl::Want(..) => STAGING,
        ToControl::LogsHeld(_) => RETENTION,
        ToControl::Resume(_) | ToControl::Held(_) => RESUMES,
        _ => OURS.0,
    }
}

fn since_of_order(said: &ToWorker) -> u16 {
    match said {
        ToWorker::Renewed { .. } => LEASES,
        ToWorker::Given(..) => STAGING,
        ToWorker::LogOwners(_) => RETENTION,
        ToWorker::SandboxHalt(_) | ToWorker::SandboxesKept(_) => CHANNELS,
        ToWorker::Compare(_) | ToWorker::Unwanted { .. } => RESUMES,
        _ => OURS.0,
    }
}

impl Message for ToControl {
    fn write(&self, version: u16) -> Option<Vec<u8>> {
        match self {
            said if since_of_report(said) > version => None,
            said => postcard::to_stdvec(said).ok(),
        }
    }

    fn read(version: u16, bytes: &[u8]) -> Option<Self> {
        let said = postcard::from_bytes(bytes).ok();
        said.filter(|said| since_of_report(said) <= version)
    }
}

impl Message for ToWorker {
    fn write(&self, version: u16) -> Option<Vec<u8>> {
        match self {
            Self::SandboxHalt(ids) if version < CHANNELS => {
                Self::SandboxStop(ids.clone()).write(version)
            }
            Self::SandboxesKept(_) if version < CHANNELS => {
                Self::SandboxStop(Vec::new()).write(version)
            }
            said if since_of_order(said) > version => None,
            Self::SandboxStart(all) if version >= STAGING => {
                let attached: Vec<_> = all
                    .iter()
                    .map(|(_, spec)| Keyed(spec.attached.0.clone()))
                    .collect();
                postcard::to_stdvec(&(self, attached)).ok()
            }
            Self::Job(bundle) => write_job(bundle, form_in(version)),
            said => postcard::to_stdvec(said).ok(),
        }
    }

    fn read(version: u16, bytes: &[u8]) -> Option<Self> {
        match bytes.split_first() {
            Some((&JOB, body)) => read_job(body, form_in(version)).ok(),
            _ => {
                let (mut said, rest) = postcard::take_from_bytes(bytes).ok()?;
                if let (Self::SandboxStart(all), STAGING..) = (&mut said, version) {
                    for ((_, spec), attached) in all
                        .iter_mut()
                        .zip(postcard::from_bytes::<Vec<Keyed<_>>>(rest).ok()?)
                    {
                        std::sync::Arc::make_mut(spec).attached.0 = attached.0;
                    }
                }
                Some(said).filter(|said| since_of_order(said) <= version)
            }
        }
    }
}

/// A bundle with its spec in a form, unless its job needs what that cannot say.
fn write_job(bundle: &JobBundle, form: u8) -> Option<Vec<u8>> {
    let spec = bundle.spec.told_in(form)?;
    let bytes = postcard::to_extend(&bundle.job, vec![JOB]).ok()?;
    let mut bytes = postcard::to_extend(&*spec, bytes).ok()?;
    JobSpec::cut(form, &mut bytes);
    postcard::to_extend(&bundle.blobs, bytes).ok()
}

fn read_job(body: &[u8], form: u8) -> Result<ToWorker, postcard::Error> {
    let mut from = postcard::Deserializer::from_bytes(body);
    let job = JobId::deserialize(&mut from)?;
    let spec = std::sync::Arc::new(JobSpec::read(form, &mut from)?);
    let blobs = Vec::<(String, Blob)>::deserialize(&mut from)?;
    Ok(ToWorker::Job(Box::new(JobBundle { job, spec, blobs })))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use prism_protocol::resume::{Difference, Holdings, Told};
    use prism_protocol::{Hello, Holding, Readings, Resume};
    use prism_types::{NodeId, SandboxId, TaskRef, TimeMs};

    use super::*;

    fn bundle(single: bool) -> ToWorker {
        let text = format!("job: a\ncommand: [x]\nlabels: {{k: v}}\nsingle_instance: {single}\n");
        let document = prism_spec::parse_file("job.yaml", text.as_bytes()).unwrap();
        let spec = document.resolve(BTreeMap::new()).unwrap().spec;
        let blobs = vec![("00".to_owned(), Blob::from_static(b"content"))];
        ToWorker::Job(Box::new(JobBundle {
            job: JobId::new(1, 2),
            spec: Arc::new(spec),
            blobs,
        }))
    }

    #[test]
    fn what_all_versions_have_comes_back_in_all() {
        for version in [1, 2, 3] {
            let job = bundle(false);
            let bytes = job.write(version).unwrap();
            assert_eq!(ToWorker::read(version, &bytes), Some(job));
            let recall = ToWorker::Recall(JobId::new(1, 2));
            let bytes = recall.write(version).unwrap();
            assert_eq!(ToWorker::read(version, &bytes), Some(recall));
            let heartbeat = ToControl::Heartbeat {
                readings: Readings::default(),
                credits: 3,
            };
            let bytes = heartbeat.write(version).unwrap();
            assert_eq!(ToControl::read(version, &bytes), Some(heartbeat));
        }
    }

    #[test]
    fn a_version_without_leases_is_told_nothing_of_them() {
        let (ask, answer) = (ToControl::Renew { sent: 7 }, ToWorker::Renewed { sent: 7 });
        assert!(ask.write(1).is_none() && answer.write(1).is_none());
        assert!(bundle(true).write(1).is_none());
        for single in [false, true] {
            let job = bundle(single);
            assert_eq!(ToWorker::read(2, &job.write(2).unwrap()), Some(job));
        }
        let (asked, answered) = (ask.write(2).unwrap(), answer.write(2).unwrap());
        assert!(ToControl::read(1, &asked).is_none() && ToWorker::read(1, &answered).is_none());
        assert_eq!(ToControl::read(2, &asked), Some(ask));
        assert_eq!(ToWorker::read(2, &answered), Some(answer));
    }

    #[test]
    fn an_earlier_worker_gets_a_job_without_what_it_can_do_without() {
        let ToWorker::Job(mut job) = bundle(false) else {
            unreachable!()
        };
        let plain = job.clone();
        let spec = Arc::make_mut(&mut job.spec);
        spec.grace = Some(prism_types::Millis(30_000));
        spec.file_times = vec![TimeMs(1)];
        let (new, old) = (ToWorker::Job(job), ToWorker::Job(plain));
        for version in [1, 2, 3] {
            let read = ToWorker::read(version, &new.write(version).unwrap());
            assert_eq!(read.as_ref(), Some(&old));
        }
        assert_eq!(ToWorker::read(4, &new.write(4).unwrap()), Some(new));
    }

    fn hello() -> Hello {
        Hello {
            node: NodeId::new(1, 2),
            name: "n".parse().unwrap(),
            labels: Default::default(),
            capacity: Default::default(),
            facts: Default::default(),
            tasks: Vec::new(),
            sandboxes: Vec::new(),
        }
    }

    #[test]
    fn a_version_without_comparison_is_told_nothing_of_it() {
        let task = TaskRef {
            job: JobId::new(1, 2),
            index: 3,
            attempt: 4,
        };
        let holdings = Holdings {
            tasks: vec![(task, Holding::Running(TimeMs(5)))],
            sandboxes: vec![(SandboxId::new(1, 2), None)],
            jobs: vec![(task.job, 6)],
        };
        let told = Told::new([7; 16], holdings.clone());
        let reports = [
            ToControl::Resume(Box::new(Resume {
                hello: hello(),
                summary: told.summary(),
            })),
            ToControl::Held(Box::new(Difference {
                buckets: vec![0, 9],
                holdings,
            })),
        ];
        let orders = [
            ToWorker::Compare(vec![[8; 16], [0; 16]]),
            ToWorker::Unwanted {
                tasks: vec![task],
                sandboxes: Vec::new(),
            },
        ];
        for version in [1, 2] {
            for report in &reports {
                assert!(report.write(version).is_none());
                let bytes = report.write(3).unwrap();
                assert!(ToControl::read(version, &bytes).is_none());
                assert_eq!(ToControl::read(3, &bytes).as_ref(), Some(report));
            }
            for order in &orders {
                assert!(order.write(version).is_none());
                let bytes = order.write(3).unwrap();
                assert!(ToWorker::read(version, &bytes).is_none());
                assert_eq!(ToWorker::read(3, &bytes).as_ref(), Some(order));
            }
        }
        // What they say instead is the same in all.
        let greeting = ToControl::Hello(Box::new(hello()));
        let bytes = greeting.write(1).unwrap();
        assert_eq!(greeting.write(3).as_ref(), Some(&bytes));
        assert_eq!(ToControl::read(2, &bytes), Some(greeting));
    }

    #[test]
    fn the_first_form_is_shorter_by_the_field_that_it_lacks() {
        let job = bundle(false);
        let (first, second) = (job.write(1).unwrap(), job.write(2).unwrap());
        assert_eq!(first.len() + 1, second.len());
        assert!(
            ToWorker::read(2, &first).is_none(),
            "it is of no other version"
        );
    }
}
