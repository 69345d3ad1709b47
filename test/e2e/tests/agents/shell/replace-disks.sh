. ./two-servers.sh "$1"
agent send notes go; waits_in notes second
use s2; prismctl peer rm s1; power_off s1; servers s2 s3; healthy s2 s3
use s3; prismctl peer rm s2; power_off s2; check_notes
