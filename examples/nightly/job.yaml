job: nightly
schedule: {cron: "0 3 * * *"}
command: date
