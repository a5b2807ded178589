# Python's multiprocessing and joblib work with every kind of network, and leave nothing in /dev/shm.
cat >parallel.py <<'END'
import multiprocessing, os
from multiprocessing import shared_memory
if __name__ == "__main__":
    for method in "fork", "spawn", "forkserver":
        context = multiprocessing.get_context(method)
        with context.Pool(2) as pool:
            assert pool.map(abs, [-1, -2]) == [1, 2]
    with context.Manager() as manager:
        assert manager.list([1])[0] == 1
    memory = shared_memory.SharedMemory(create=True, size=4096)
    shared_memory.SharedMemory(memory.name).close()
    memory.close()
    memory.unlink()
    if os.environ["JOBLIB"]:
        import joblib
        assert joblib.Parallel(2)(joblib.delayed(abs)(-i) for i in range(2)) == [0, 1]
    print("done")
END
joblib=yes
[ -z "$IMAGE" ] || joblib=
list_shm() { ssh -F "$HOME/.ssh/config" -i "$HOME/.ssh/id_ed25519" -o UserKnownHostsFile="$HOME/.ssh/known_hosts" lab ls -A /dev/shm; }
list_shm >before
port=$(python3 -c 'import socket; print(socket.create_server(("", 0)).getsockname()[1])')
for network in "" "--share $port" "-n 2 --network job"; do
	zorilla run $FLAGS $network --packages none --env JOBLIB=$joblib python3 parallel.py >said
	grep -qx done said
done
list_shm | diff before -
