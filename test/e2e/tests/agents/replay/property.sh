# Takes the arguments of driver.py.
start_server
cp operations.py slot_files.py turn_actors.py turn_plans.py outside
API=$(context api) TOKEN=$(context token) /usr/bin/python3 driver.py "$@"
