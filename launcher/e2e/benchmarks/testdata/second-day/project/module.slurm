#!/bin/bash
#SBATCH --time=5
. /shared/modules/init.sh
module load solver
solver >solution.txt
