//! Runs a job and a sweep through the `rust` client from openapi-generator.

use openapi::apis::{configuration::Configuration, jobs_api, sweeps_api};
use openapi::models::{Command, JobSubmission, SweepSubmission};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let server = &Configuration {
        base_path: std::env::var("server")?,
        bearer_access_token: Some(std::env::var("token")?),
        ..Configuration::new()
    };
    let printing = |name| {
        Some(Box::new(Command::String(format!(
            "printf '{{\"n\": %s}}' {name}"
        ))))
    };
    let job = JobSubmission {
        command: printing("{index}"),
        array: Some(2),
        ..JobSubmission::new("a".into())
    };
    let sweep = SweepSubmission {
        command: printing("{x}"),
        space: Some(Some([("x".into(), vec![7, 8].into())].into())),
        ..SweepSubmission::new("b".into())
    };
    let job = jobs_api::job_submit(server, job, None, None, None)
        .await?
        .id;
    let sweep = sweeps_api::sweep_submit(server, sweep, None, None, None, None)
        .await?
        .id;
    println!(
        "{}",
        jobs_api::job_get(server, &job, None, None, Some("5m"))
            .await?
            .status
    );
    for task in jobs_api::job_results(
        server,
        &job,
        None,
        None,
        None,
        Some("json"),
        None,
        None,
        None,
        None,
    )
    .await?
    {
        println!("{}", task.result.flatten().ok_or("no result")?["n"]);
    }
    println!(
        "{}",
        sweeps_api::sweep_get(server, &sweep, None, Some("5m"), None)
            .await?
            .status
    );
    for beam in sweeps_api::sweep_results(server, &sweep, None, None).await? {
        println!("{}", beam.result.flatten().ok_or("no result")?["n"]);
    }
    Ok(())
}
