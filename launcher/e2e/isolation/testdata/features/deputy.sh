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
zorilla run $FLAGS -n 2 mpirun.openmpi python3 -c 'import socket; socket.socket(socket.AF_UNIX)' 2>&1 | grep PermissionError
