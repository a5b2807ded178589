#!/bin/bash
# record.sh ZORILLA NAME makes one run of each kind with the installed program ZORILLA, and stores what that has written
# in NAME.tar.gz, beside this script. TestReleases opens those files. The script needs root and sshd.
#
# The runs have a machine of their own, in namespaces, so the archive has no name or path of yours. It contains:
#
#	KIND/project   the directory in which the run was started, with its output directory
#	KIND/state     $XDG_STATE_HOME
#	KIND/site      the results that wait at the site, if there are any
#	KIND/starts    a line for each start of the program
set -euo pipefail

if [ "${1-}" != --inside ]; then
	[ $# = 2 ] || { echo "usage: $0 ZORILLA NAME" >&2; exit 2; }
	archive=$(dirname "$(readlink -f "$0")")/$2.tar.gz
	unshare --mount --uts --net --pid --fork --mount-proc --kill-child bash -s -- --inside "$1" <"$0" 3>"$archive.part"
	exec mv "$archive.part" "$archive"
fi

# The test replaces this path by one of the same length, which is also possible in binary files.
root=/home/me/$(printf 'x%.0s' {1..151})

machine() {
	mount -t tmpfs none /mnt
	mkdir -m 755 /mnt/{bin,etc,work}
	install -m 755 "$1" /mnt/bin/zorilla
	cd /
	for dir in /home /tmp /var/tmp /run /dev/shm; do mount -t tmpfs none $dir; done
	mount -t overlay none -o lowerdir=/etc,upperdir=/mnt/etc,workdir=/mnt/work /etc
	chmod 755 /home /run /mnt

	hostname laptop
	ip link set lo up
	echo 00000000000000000000000000000001 >/mnt/machine-id
	echo 00000000-0000-0000-0000-000000000001 >/mnt/boot-id
	cp --remove-destination /mnt/machine-id /etc/machine-id
	mount --bind /mnt/boot-id /proc/sys/kernel/random/boot_id
	echo '127.0.0.1 localhost laptop lab' >/etc/hosts
	echo 'me:*:61377:61377::/home/me:/bin/sh' >>/etc/passwd
	echo 'me:x:61377:' >>/etc/group
	: >/etc/profile

	mkdir -p /run/sshd /home/me/.ssh "$root"
	ssh-keygen -qt ed25519 -N '' -C '' -f /mnt/key
	cp /mnt/key /home/me/.ssh/id_ed25519
	echo "* $(cat /mnt/key.pub)" >/home/me/.ssh/known_hosts
	chown -R me: /home/me
	/usr/sbin/sshd -f /dev/null -h /mnt/key -o AuthorizedKeysFile=/mnt/key.pub -o StrictModes=no -o 'Subsystem sftp internal-sftp'
}

# kind NAME enters a new project. Its program fails for the value "bad" unless ~/fixed exists.
kind() {
	kind=$1
	echo "== $kind" >&2
	rm -f /home/me/{starts,fixed,go}
	mount -t tmpfs none /tmp
	mkdir -p "$root/$kind/project"
	cd "$root/$kind/project"
	cat >work.sh <<-'END'
		echo "$*" >>"$HOME/starts"
		echo "printed $*"
		test "$1" != bad || test -e "$HOME/fixed" || exit 7
		echo "made $*" >result
	END
	cat >gate.sh <<-'END'
		sh work.sh "$@"
		until test -e "$HOME/go"; do sleep 0.2; done
		echo "$*" >>"$HOME/ends"
	END
	me=(env -i --default-signal HOME=/home/me USER=me LANG=C.UTF-8 PATH=/mnt/bin:/usr/bin:/bin "XDG_STATE_HOME=$root/$kind/state"
		setpriv --reuid me --regid me --clear-groups)
}

# z STATUS ARG... runs zorilla, which must exit with STATUS.
z() {
	local status=0
	chown -R me: "$root/$kind"
	"${me[@]}" zorilla "${@:2}" </dev/null >&2 3>&- || status=$?
	[ $status = "$1" ] || { echo "zorilla ${*:2}: exit status $status, want $1" >&2; exit 1; }
}

# start ARG... starts zorilla run in the background. It reads the file $input, if that is set.
start() {
	chown -R me: "$root/$kind"
	rm -f /home/me/ends
	: >/mnt/log
	"${me[@]}" zorilla run "$@" <"${input:-/dev/null}" &>/mnt/log 3>&- &
	launcher=$!
}

await() {
	local end=$((SECONDS + 120))
	until eval "$1" 2>/dev/null; do
		[ $SECONDS -lt $end ] || { cat /mnt/log; echo "timeout: $1"; exit 1; } >&2
		sleep 0.2
	done
}

# keep completes the files of a kind.
keep() {
	find "$root/$kind/state" -type s -delete
	cp /home/me/starts "$root/$kind/starts"
}

# strand FLAG... ends a sweep whose results cannot be stored, because a file has the name of the output's .part.
strand() {
	start "$@" --out out --array 1-2 sh gate.sh {}
	await '[ $(wc -l </home/me/starts) = 2 ]'
	mv out/.part "/mnt/part-$kind"
	install -o me /dev/null out/.part
	touch /home/me/go
	await 'grep -q "cannot write" /mnt/log && [ $(wc -l </home/me/ends) = 2 ]'
	sleep 8 # a hub gets a copy after five seconds
	z 0 cancel out
	wait $launcher || cat /mnt/log >&2
	rm -f out/.part
	keep
	cp -a /tmp/zorilla-61377 "$root/$kind/site"
	find "$root/$kind/site" \( -type s -o -type f -size +1000k \) -delete
}

runs() {
	kind single
	z 0 run sh work.sh 1
	keep

	kind parallel
	z 0 run --set slots=2 -n 2 sh -c 'sh work.sh $ZORILLA_RANK'
	keep

	kind array
	z 0 run --array 1-3 sh work.sh {}
	keep

	kind grid
	z 7 run --out out --grid a=good,bad --grid b=1,2 sh work.sh {a} {b}
	z 7 rerun
	keep

	kind inplace
	mkdir in
	echo 1 >in/a
	echo 'echo "$1" >>"$HOME/starts"; echo "printed $1"; echo $(($(cat "$1") * 10)) >"$1"' >multiply.sh
	z 0 run --out . --each 'in/*' sh multiply.sh {}
	keep

	kind unplaced
	echo 'sh work.sh "$1" && mv result "result-$1"' >named.sh
	z 7 run --out . --grid a=good,bad sh named.sh {a}
	keep

	kind conflict
	z 3 run --out . --array 1-2 sh work.sh {}
	keep

	kind sheet
	printf 'sample,size\ngood,1\nbad,2\n' >samples.csv
	z 7 run --table samples.csv sh work.sh {sample} {size}
	keep

	kind typed
	printf 'sample; size\ngood; 0,5\nbad; 2\n' >samples.csv
	z 7 run --as-data --table samples.csv sh work.sh {sample} {size}
	keep

	kind packed
	z 7 run --pack-logs --grid a=good,bad sh work.sh {a}
	keep

	kind script
	printf '#!/bin/sh\n#SBATCH --array=1-2\nsh work.sh $SLURM_ARRAY_TASK_ID\n' >job.slurm
	z 0 run job.slurm
	keep

	kind checkpoint
	echo 'if test -e state; then echo "resumed at $(cat state)"; else echo "step $1" >state; fi; exec sh gate.sh "$1"' >steps.sh
	start --out out --checkpoint state --array 1-1 sh steps.sh {}
	await '[ -n "$(find out/checkpoints -name state)" ]'
	z 0 cancel out
	wait $launcher || cat /mnt/log >&2
	keep

	kind session
	z 0 up
	z 7 run --grid a=good,bad sh work.sh {a}
	z 0 down
	keep

	kind secret
	echo '{"token": "not a real one"}' >credentials.json
	z 7 run --grid a=good,bad sh work.sh {a}
	keep

	kind siteout
	z 0 run --site ssh://lab --set use=all --out lab:/home/me/results --array 1-2 sh work.sh {}
	keep

	kind steered
	z 7 run --out out --grid a=good,bad,typo sh work.sh {a}
	z 0 extract out sh -c 'echo "{\"bytes\": $(wc -c <"$1/result")}"' sh {}
	z 0 cancel out a=bad
	z 0 cancel --drop out a=typo
	keep

	kind updated
	start --out out --set slots=2 -j 1 --array 1-3 sh gate.sh {}
	await '[ -s /home/me/starts ]'
	z 0 update out -j 2
	await '[ $(wc -l </home/me/starts) = 2 ]'
	z 0 cancel --drop out 3
	touch /home/me/go
	wait $launcher
	keep

	kind parked
	strand --set slots=2

	kind waiting
	strand --site ssh://lab --set use=all --set slots=2

	kind killed
	start --site ssh://lab --set use=all --array 1-2 sh gate.sh {}
	await 'grep -q "can now continue" /mnt/log && [ -s /home/me/starts ]'
	kill -KILL $launcher
	wait $launcher 2>/dev/null || true
	keep

	kind piped
	mkfifo /mnt/pipe
	input=/mnt/pipe start --site ssh://lab --set use=all --stdin - sh -c 'read value; sh work.sh $value; cat; sh gate.sh again'
	{ echo 1; await '[ -s /home/me/starts ]'; } >/mnt/pipe
	await 'grep -q "can now continue" /mnt/log && [ -e "$root/$kind"/state/zorilla/runs/*/*stdin*.size ]'
	kill -KILL $launcher
	wait $launcher 2>/dev/null || true
	keep
}

main() {
	machine "$1"
	runs
	cd "$root"
	# The copies of the program are too large.
	tar --create --exclude=programs --sort=name --numeric-owner --format=pax --pax-option=delete=atime,delete=ctime,exthdr.name=pax -- * |
		gzip -9n >&3
}
main "$2" </dev/null
