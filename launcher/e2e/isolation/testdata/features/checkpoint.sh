# A restarted task gets its checkpoint.
echo '[ ! -e state ] || exec echo resumed; echo 1 >new; mv new state; sleep 60' >train.sh
walltime=3s
[ "$DRIVER" != vm ] || walltime=20s # an emulated machine needs seconds to start the task and to copy its checkpoint
zorilla run $FLAGS --array 1-1 --walltime $walltime --checkpoint state sh train.sh && exit 1
zorilla rerun | grep resumed
