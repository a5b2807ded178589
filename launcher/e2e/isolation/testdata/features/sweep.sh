# Tasks get their own inputs and the shared ones, and their files come back.
mkdir in shared; echo one >in/1; echo two >in/2; echo both >shared/file
zorilla run $FLAGS --out out --input shared:data:ro --each 'in/*' sh -c 'cat {} data/file >result; ! touch data/new'
[ "$(cat out/task-*/result | xargs)" = "one both two both" ]
