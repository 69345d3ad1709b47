limited='python3 without_landlock.py'
. ./no-socket.sh
