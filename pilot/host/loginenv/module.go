package loginenv

import (
	"context"
	"os/exec"
	"strings"
	"time"
)

// moduleScript tries one module after another until the program $1 is on the PATH, starting with the
// modules whose names resemble it. It prints the answer between the markers $2 and $3. It sets HOME to
// /dev/null, because some modules write to the home directory.
const moduleScript = modules + `command -v module >/dev/null || exit
export HOME=/dev/null
all=$(module -t avail 2>&1 | sed -e 's/[( ].*//' -e '/[:/]$/d' | sort -r)
like=${1%%[0-9]*}
case $1 in Rscript | R) like='^R/' ;; mpi*) like=mpi ;; nvcc) like=cuda ;; java*) like='java|jdk' ;; esac
for one in $(grep -i -E -e "$like" <<<"$all") $all; do
	if (module load "$one" && command -v "$1") >/dev/null 2>&1; then
		printf '%sMODULE=%s%s' "$2" "$one" "$3"
		exit
	fi
done`

// moduleSearchTime limits the search of [Shells.ModuleWith], which would otherwise load every module of the site.
const moduleSearchTime = 10 * time.Second

// ModuleWith returns the module of Lmod or Environment Modules that adds program to the PATH of env. It
// returns "" if it finds none within 10 seconds.
func (s *Shells) ModuleWith(ctx context.Context, env []string, program string) string {
	ctx, cancel := context.WithTimeout(ctx, moduleSearchTime)
	defer cancel()
	a := newCapture()
	cmd := exec.Command("bash", "-c", moduleScript, "bash", program, a.start, a.end)
	cmd.Env = env
	cmd.Stdout = a
	s.run(ctx, cmd, a) //nolint:errcheck // on failure the captured output is empty
	return strings.TrimSpace(lookup(a.environment(), "MODULE"))
}
