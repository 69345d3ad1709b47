# Runs a one-node Slurm with $CPUS CPUs in the current directory. Needs root and its own network namespace.
mkdir slurm-state slurm-spool
cat >slurm.conf <<END
ClusterName=test
SlurmctldHost=localhost(127.0.0.1)
SlurmUser=root
AuthInfo=socket=$PWD/munge.socket
StateSaveLocation=$PWD/slurm-state
SlurmdSpoolDir=$PWD/slurm-spool
SlurmctldPidFile=$PWD/slurmctld.pid
SlurmdPidFile=$PWD/slurmd.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
MpiDefault=none
MailProg=/bin/true
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SchedulerParameters=batch_sched_delay=0,sched_interval=1
SlurmdParameters=config_overrides
NodeName=node NodeAddr=127.0.0.1 CPUs=$CPUS RealMemory=4096
PartitionName=main Nodes=node Default=YES
END
(umask 077 && head -c 128 /dev/urandom >munge.key)
munged --foreground --force --socket="$PWD/munge.socket" --key-file="$PWD/munge.key" \
    --pid-file="$PWD/munged.pid" --seed-file="$PWD/munged.seed" &
timeout 60 sh -c 'until [ -S munge.socket ]; do sleep 0.1; done'
slurmctld -D &
slurmd -D -N node &
timeout 60 sh -c 'until [ "$(sinfo --noheader --format=%t)" = idle ]; do sleep 0.1; done'
echo started
wait
