# A job of zorilla slurm sees the project at its own path, which needs namespaces.
[ "$LEVEL" != landlock ] || exit 0
echo input >file
zorilla slurm $FLAGS sbatch --wait --wrap "cat $PWD/file >$PWD/result"
[ "$(cat result)" = input ]
