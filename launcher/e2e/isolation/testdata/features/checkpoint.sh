# A stopped worker gets SIGTERM, and a restarted task its checkpoint.
printf '[ ! -e state ] || exec echo resumed\ntrap "echo 1 >state; exit 1" TERM\nsleep 60 &\nwait\n' >train.sh
! zorilla run $FLAGS --out out --array 1-1 --walltime 2s --checkpoint state sh train.sh
zorilla rerun out | grep resumed
