// Package sitefiles examines the files of a site over its login, before a run creates anything there.
//
// A [Client] finds, describes and reads files. It sends each [Query] to the process that has the login, which may be a
// background session, and that process calls [Answer]. A query runs one shell script. It reads no content except that of
// a list or table which the user has named, and of the files that [Client.Search] examines for secrets.
// Only [Client.MoveInto] changes anything at the site.
package sitefiles

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// Limits of a query.
const (
	Timeout   = 10 * time.Minute // excludes the login; long, because a parallel file system may list slowly
	maxOutput = 256 << 20        // bytes
	maxPath   = 4 << 10          // bytes
	maxStderr = 1 << 10          // bytes
)

// A Query asks one site about its files.
type Query struct {
	Site  string   `json:"site"` // the name of the site in its session
	Op    Op       `json:"op"`
	Args  []string `json:"args,omitempty"`
	Input []byte   `json:"input,omitempty"`

	// Optional means that the run can do without the answer. See [Reply].Skipped.
	Optional bool `json:"optional,omitempty"`
}

// A Reply is the result of a [Query].
type Reply struct {
	Output  []byte `json:"output,omitempty"`
	Refusal string `json:"refusal,omitempty"` // why the script failed, in the words of the site
	Skipped bool   `json:"skipped,omitempty"` // the query is optional, and the site was not asked
}

// An Op selects the script of a [Query].
type Op string

const (
	opStat     Op = "stat"
	opContents Op = "contents"
	opMatch    Op = "match"
	opEntries  Op = "entries"
	opLink     Op = "link"
	opRead     Op = "read"
	opResolve  Op = "resolve"
	opSearch   Op = "search"
	opHeads    Op = "heads"
	opWritable Op = "writable"
	opMove     Op = "move"
)

// recordEnd ends each record in the output of a script. No clean path contains it.
const recordEnd = "//\n"

// chooseFormat sets the arguments with which stat prints "MODE|SIZE|TIME|PATH". The second form is that of the BSDs.
const chooseFormat = `export TZ=UTC0 LC_ALL=C
if stat -L -c %f / >/dev/null 2>&1; then set -- -c '%f|%s|%y|%n//'; else set -- -f '%Xp|%z|%Fm|%N//'; fi
stat -L "$@" / >/dev/null || exit
`

// statScript reads paths that end with a zero byte. It prints "MODE|SIZE|TIME|PATH" for each that exists, and
// "-|||PATH" for each that also cannot be read.
const statScript = "# describe files\n" + chooseFormat + `exec xargs -0 sh -c '
	flag=$1 format=$2; shift 2
	stat -L "$flag" "$format" "$@" 2>/dev/null
	for p; do [ -r "$p" ] || [ ! -e "$p" ] || printf "%s//\n" "-|||$p"; done' sh "$@"
`

// contentsScript reads directories that end with a zero byte, and prints "MODE|SIZE|TIME|PATH" for each of them and for
// everything below. It stops after $1 lines.
const contentsScript = "# describe directories\nlimit=$1\n" + chooseFormat + `exec 2>/dev/null
xargs -0 sh -c 'exec find -L "$@" -print0' sh | xargs -0 stat -L "$@" | head -n "$limit"
`

// matchScript prints the paths that match the shell pattern $1. If there is a second argument, it also prints all paths
// below them, except below names that match that argument.
const matchScript = `# list files
IFS=
for p in $1; do
	[ -e "$p" ] || continue
	printf '%s//\n' "$p"
	[ $# = 1 ] || find -L "$p" -mindepth 1 -name "$2" -prune -o -exec printf '%s//\n' {} + 2>/dev/null
done
exit 0
`

// entriesScript reads directories that end with a zero byte, and prints the paths in them that are not hidden.
const entriesScript = `# list directories
exec xargs -0 sh -c 'for d; do printf "%s//\n" "${d%/}"/*; done' sh
`

// linkScript fails if $1 is a symbolic link that leads out of its directory.
const linkScript = `# check a link
[ -h "$1" ] || exit 0
dir=$(cd "${1%/*}/" && pwd -P) && target=$(readlink -f "$1") || exit
case $target in "${dir%/}"/*) exit 0; esac
echo "the symbolic link leads out of its directory" >&2
exit 1
`

// readScript prints the first $2 lines of the file $1.
const readScript = `# read a file
[ -f "$1" ] || [ ! -e "$1" ] || { echo "not a regular file" >&2; exit 1; }
exec head -n "$2" "$1"
`

// writableScript fails unless the directory $1 can be written or created. It prints the state of the directory.
const writableScript = `# check a directory
p=$1
while [ ! -e "$p" ] && [ ! -h "$p" ]; do p=${p%/*}; p=${p:-/}; done
[ -d "$p" ] || { echo "$p is not a directory" >&2; exit 1; }
[ -w "$p" ] && [ -x "$p" ] || { echo "the directory $p is not writable" >&2; exit 1; }
if [ "$p" != "$1" ]; then echo missing; elif [ -z "$(ls -A "$p" | head -n 1)" ]; then echo empty; else echo used; fi
`

// moveScript reads one name in the directory $1 from each line, and moves those that exist to the subdirectory $2.
const moveScript = `# move files
cd "$1" && mkdir -p "$2" || exit
while read -r name; do
	[ -e "$name" ] || continue
	to=$2/$name n=1
	while [ -e "$to" ] || [ -h "$to" ]; do n=$((n + 1)); to=$2/$name-$n; done
	mv -- "$name" "$to" || exit
done
`

var scripts = map[Op]string{
	opStat:     statScript,
	opContents: contentsScript,
	opMatch:    matchScript,
	opEntries:  entriesScript,
	opLink:     linkScript,
	opRead:     readScript,
	opResolve:  resolveScript,
	opSearch:   searchScript,
	opHeads:    headsScript,
	opWritable: writableScript,
	opMove:     moveScript,
}

// A SiteError reports that a site did not answer a query. All other errors of this package are mistakes of the user.
type SiteError struct{ Err error }

func (e *SiteError) Error() string { return e.Err.Error() }
func (e *SiteError) Unwrap() error { return e.Err }

// Answer runs a query over the login to its site. Its errors are of type [*SiteError].
func Answer(ctx context.Context, login *gat.Site, q Query) (Reply, error) {
	script, ok := scripts[q.Op]
	if !ok {
		return Reply{}, &SiteError{fmt.Errorf("unknown query %q", q.Op)}
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p, err := login.Run(ctx, gat.Command{Argv: append([]string{"/bin/sh", "-c", script, "zorilla"}, q.Args...)})
	if err != nil {
		return Reply{}, &SiteError{err}
	}
	defer p.Close()

	late := hint.Errorf(fmt.Errorf("no answer within %v", Timeout), "check that the file system responds, or use a narrower pattern")
	defer timing.AfterFunc(ctx, Timeout, func() { cancel(late) }).Stop()
	printed, err := gat.Collect(ctx, p, bytes.NewReader(q.Input), maxOutput, maxStderr)
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return Reply{}, &SiteError{gat.AtSite(q.Site, fmt.Errorf("examine files: %w", err))}
	}

	if printed.Status != 0 {
		lines := strings.Split(strings.TrimSpace(string(printed.Stderr)), "\n")
		if last := lines[len(lines)-1]; last != "" {
			return Reply{Refusal: last}, nil
		}
		return Reply{Refusal: fmt.Sprintf("the site's shell exited with status %d", printed.Status)}, nil
	}
	return Reply{Output: printed.Stdout}, nil
}
