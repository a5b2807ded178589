# --bind shows the worker's copy of a path of the project at a fixed path, which needs namespaces.
mkdir data; echo one >data/in.csv; echo two >single; echo '*.csv' >.gitignore
if [ "$LEVEL" = landlock ]; then
	zorilla run $FLAGS --bind data:/data true 2>&1 | grep 'forbids user namespaces'
	exit
fi
zorilla run $FLAGS --bind data:/data:ro,single:/single,new/out:/output sh -c '! touch /data/new && cat /data/in.csv /single >/output/both'
[ "$(xargs <zorilla-last/worker-0/new/out/both)" = "one two" ]

zorilla run $FLAGS --bind "$PWD/data:/data" --bind out:/output --array 1-3 -j 1 sh -c 'test ! -e /output/n && cp /data/in.csv /output/n && echo {} >/data/in.csv'
[ "$(cat zorilla-last/task-*/out/n zorilla-last/task-*/data/in.csv | xargs)" = "one one one 1 2 3" ]

zorilla run $FLAGS --bind single:/single --array 1-2 -j 1 sh -c 'grep two /single && echo {} >/single'

zorilla slurm $FLAGS --bind .:/work sbatch --wait --wrap 'cp /work/single /work/copy'
cmp single copy
