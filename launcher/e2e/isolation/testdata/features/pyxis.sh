# The directives of Pyxis select an image and its mounts, but cannot open a sandbox.
[ -n "$IMAGE" ] || skip 'needs an image'
printf '#!/bin/sh\n#SBATCH --container-image=%s\n#SBATCH --container-mounts=/home:/mnt:ro\nsrun ls /mnt\n' "$IMAGE" >job.sh
if [ "$DRIVER" = vm ]; then
	refused 'virtual machine' run job.sh
	exit
fi
if [ -n "$LEVEL" ]; then
	echo 'sandbox = true' >>"$XDG_CONFIG_HOME/zorilla/sites.toml"
	zorilla run job.sh 2>&1 | grep 'hint: .*--image' # the image is outside the project
	zorilla run --image "$IMAGE" job.sh >said 2>log && exit 1
	grep 'hint: .*--bind /home:/mnt:ro' log
	[ ! -s said ]
	zorilla run --image "$IMAGE" --bind /home:/mnt:ro job.sh | grep alice
	exit
fi
zorilla run job.sh | grep alice
zorilla slurm sbatch --wait --output log job.sh
grep alice log
zorilla slurm srun --container-image "$IMAGE" --container-mounts /home:/mnt ls /mnt | grep alice
