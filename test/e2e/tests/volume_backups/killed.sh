start_server; add_repository; start_web s1; service=$(naps)
# Listing these files makes the freeze long enough to catch.
in_web 'cd /data; seq 3000 | xargs touch'; volume backup data
catch_freeze() { python3 freeze.py catch "$service" "${pid[s1]}"; }
thaws() { python3 freeze.py wait-for-thaw "$service"; same "$(naps)" "$service"; }

task=$(catch_freeze); kill -9 "$task"; thaws
soon says FAILED volume operations

catch_freeze; crash s1; thaws

# Neither kill leaves a lock that blocks the next backup.
serve s1; healthy s1 s1; volume backup data; in_web 'touch /data/after'
