# A job of zorilla slurm sees the project at its own path, which needs namespaces.
echo input >file
if [ "$LEVEL" = landlock ]; then
	refused 'the project at' slurm $FLAGS sbatch --wait --wrap "cat $PWD/file"
	exit
fi
zorilla slurm $FLAGS sbatch --wait --wrap "cat $PWD/file >$PWD/result"
[ "$(cat result)" = input ]
