# A job script of zorilla slurm runs steps in two guests, and sees the project at its own path.
echo input >file
printf '#!/bin/sh\n#SBATCH --nodes=2\n#SBATCH --output=log\ncat %s/file\nsrun hostname\n' "$PWD" >job.sbatch
zorilla slurm --image "$TINY" $FLAGS --set lab.slots=2 sbatch --wait job.sbatch
[ "$(sort log | xargs)" = "input worker-0 worker-1" ]
