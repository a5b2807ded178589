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
cat >listen.py <<'END'
import os, socket
with socket.socket(socket.AF_UNIX) as s:
    s.bind("/home/alice/socket")
    s.listen()
    print("listening", flush=True)
    s.accept()
os.remove("/home/alice/socket")
END
echo 'import socket; socket.socket(socket.AF_UNIX).connect("/home/alice/socket")' >connect.py
mkfifo "$XDG_CONFIG_HOME/ready"
zorilla run python3 listen.py >"$XDG_CONFIG_HOME/ready" &
read -r _ <"$XDG_CONFIG_HOME/ready"
zorilla run $FLAGS -n 2 mpirun.openmpi python3 connect.py 2>&1 | grep PermissionError
zorilla run python3 connect.py
wait $!
