#!/bin/bash
#SBATCH --job-name=primes
#SBATCH --partition=short
#SBATCH --array=1-4
#SBATCH --mem=200M
#SBATCH --time=10
#SBATCH --output=logs/%x_%a.out

# Each task counts the primes among 100,000 numbers.
cd "$SLURM_SUBMIT_DIR" || exit
last=$((SLURM_ARRAY_TASK_ID * 100000))
mkdir -p results
seq $((last - 99999)) $last | srun factor | awk 'NF == 2' >"results/$SLURM_ARRAY_TASK_ID.txt"
wc -l <"results/$SLURM_ARRAY_TASK_ID.txt"
