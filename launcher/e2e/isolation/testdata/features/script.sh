# A job script has srun.
printf '#!/bin/bash\n#SBATCH --ntasks=2\n#SBATCH --output=log\nsrun echo step\n' >job.sbatch
zorilla run $FLAGS --out out job.sbatch
[ "$(grep -cx step out/worker-0/log)" = 2 ]
