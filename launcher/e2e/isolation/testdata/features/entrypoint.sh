# The entry point of an image starts every kind of process of a job.
[ -n "$IMAGE" ] && [ "$DRIVER" != vm ] || skip 'needs a container image'
build=$XDG_CONFIG_HOME/build; mkdir "$build" # outside the project
tar -xf "$IMAGE" -C "$build"
mkdir -p "$build/top/app/bin"
printf '#!/bin/sh\nexport PATH=/app/bin:$PATH\nexec "$@"\n' >"$build/top/app/start"
printf '#!/bin/sh\necho active "$@"\n' >"$build/top/app/bin/tool"
chmod +x "$build/top/app/start" "$build/top/app/bin/tool"
(
	cd "$build"
	tar -cf top.tar -C top app
	top=$(sha256sum <top.tar | cut -d' ' -f1)
	sed -i "s/\"]}}/\",\"sha256:$top\"]},\"config\":{\"Entrypoint\":[\".\/start\"],\"Cmd\":[\"bin\/tool\",\"default\"],\"WorkingDir\":\"\/app\"}}/" config.json
	sed -i 's/"layer.tar"/&,"top.tar"/' manifest.json
	tar -cf image.tar manifest.json config.json layer.tar top.tar
)
FLAGS="--image $build/image.tar ${LEVEL:+--sandbox}"

[ "$(zorilla run $FLAGS)" = "active default" ]
[ "$(zorilla run $FLAGS --array 1-2 tool {} | sort | xargs)" = "active 1 active 2" ]
[ "$(zorilla run $FLAGS --entrypoint echo 'a | b')" = "a | b" ]
zorilla run $FLAGS --entrypoint '' tool 2>&1 | grep 'the image has no program tool'
zorilla run $FLAGS false 2>&1 | grep -e "--entrypoint ''"

[ "$(zorilla run $FLAGS -n 2 mpirun.openmpi tool | xargs)" = "active active" ]
printf '#!/bin/sh\n#SBATCH --ntasks=2\n#SBATCH --output=log\ntool\nsrun tool\n' >job.sh
zorilla run $FLAGS --out out job.sh
[ "$(grep -cx active out/worker-0/log)" = 3 ]
zorilla run $FLAGS --entrypoint echo job.sh 2>&1 | grep "may not run the job's command"
zorilla slurm $FLAGS sbatch --wait --output log --wrap tool
grep -x active log

/usr/bin/python3 - "$build/image.tar" <<'END'
import os, subprocess, sys
from zorilla_grid import Executor
with Executor(1, image=sys.argv[1], sandbox=bool(os.environ["LEVEL"]), trust_workers=True) as pool:
    assert pool.submit(subprocess.check_output, "tool").result() == b"active\n"
END
