# A restarted task gets its checkpoint.
echo '[ ! -e state ] || exec echo resumed; echo 1 >new; mv new state; sleep 60' >train.sh
zorilla run $FLAGS --array 1-1 --walltime 3s --checkpoint state sh train.sh && exit 1
zorilla rerun | grep resumed
