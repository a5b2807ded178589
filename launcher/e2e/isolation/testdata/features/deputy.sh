# A sandboxed job cannot make its pilot run, read or wait for a file on its behalf.
[ -n "$LEVEL" ] || skip 'needs a sandbox'
printf '#!/bin/sh\necho escaped >/home/alice/escaped\n' >mpirun
chmod +x mpirun
zorilla run $FLAGS -n 2 ./mpirun true || true
zorilla run $FLAGS --bind '~:ro' test ! -e /home/alice/escaped

printf '#!/bin/sh\n#SBATCH --ntasks=1\nmkfifo "$ZORILLA_BATCH/refused"\n' >pipe.sbatch
timeout 60 zorilla run $FLAGS pipe.sbatch

# MPI does not give a job the host's Unix sockets.
[ "$LEVEL" = landlock ] || exit 0
echo 'import socket, sys; getattr(socket.socket(socket.AF_UNIX), sys.argv[1])("/home/alice/socket")' >unix.py
zorilla run python3 unix.py bind
zorilla run $FLAGS -n 2 mpirun.openmpi python3 unix.py connect >said 2>&1 || true
zorilla run python3 -c 'import os; os.remove(os.path.expanduser("~") + "/socket")'
grep PermissionError said # without the sandbox, the connection would be refused
