package host

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
)

// A Pilot is the pilot binary on a host.
type Pilot struct {
	Dir  Dir    // the session's directory in which the binary is run
	file string // path of the binary, relative to Dir
}

// sessionPilotName is the file name of a binary that is removed with its session.
const sessionPilotName = "zorilla-pilot"

// SessionPilot returns the binary that is stored in a session's directory.
func SessionPilot(d Dir) Pilot { return Pilot{d, "./" + sessionPilotName} }

// cachedPilot returns the binary that is stored beside a session's directory, so that later runs can use it.
func cachedPilot(d Dir, name string) Pilot { return Pilot{d, "../" + name} }

// IsCached reports whether the binary outlives the session.
func (p Pilot) IsCached() bool { return strings.HasPrefix(p.file, "../") }

// PilotScript runs the pilot binary. Its arguments after the directory are the name of a file that receives the output
// (may be empty), and the command line. A missing binary also gives the status [ExitGone], because hubs and pilots remove
// the binary just before its directory.
var PilotScript = InDir(fmt.Sprintf(`# Runs the pilot.
[ -x "$2" ] || exit %d
[ -n "$1" ] && (umask 077; : >>"./$1") 2>/dev/null && exec >>"./$1" 2>&1
shift
exec "$@"
`, ExitGone))

// Argv returns the command line that runs the binary with args. If output is not empty, it names the file of p.Dir to
// which stdout and stderr are appended.
func (p Pilot) Argv(output string, args ...string) []string {
	return PilotScript.argv(p.Dir, append([]string{output, p.file}, args...)...)
}

// Attach starts a command that relays its standard streams to a socket in the session's directory. The binary may be
// in another directory, so it gets the socket's absolute path, and checks that directory itself.
func (h *Host) Attach(ctx context.Context, socket string) (gat.Process, error) {
	return h.Gat.Run(ctx, gat.Command{Argv: h.Pilot().Argv("", "attach", path.Join(h.Dir().Path(), socket))})
}

// AsInput makes the binary the input of a command inside a batch job. The scheduler's command opens it by its absolute
// path, so the receiver must verify its digest, as the [StartScript] does.
func (p Pilot) AsInput(c *gat.Command) { c.Input = path.Join(p.Dir.Path(), p.file) }

// EquippedScript prints "there" if $1 is empty or names a program, and then "end".
var EquippedScript = InDir(`# Checks that the pilot binary exists.
[ -n "$1" ] && [ ! -x "$1" ] || echo there
echo end
`)

// Equipped reports whether the session's directory and the pilot binary still exist.
func (h *Host) Equipped(ctx context.Context) (bool, error) {
	if h.Dir() != h.Pilot().Dir {
		if ok, err := h.HasDir(ctx); !ok {
			return false, err
		}
	}
	return h.HasPilot(ctx)
}

// HasDir reports whether the session's directory still exists.
func (h *Host) HasDir(ctx context.Context) (bool, error) { return h.has(ctx, h.Dir(), "") }

// HasPilot reports whether the pilot binary and its directory still exist.
func (h *Host) HasPilot(ctx context.Context) (bool, error) {
	pilot := h.Pilot()
	return h.has(ctx, pilot.Dir, pilot.file)
}

// has runs [EquippedScript].
func (h *Host) has(ctx context.Context, d Dir, program string) (bool, error) {
	ctx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()

	out, err := h.RunIn(ctx, d, EquippedScript, nil, program)
	switch {
	case errors.Is(err, ErrGone):
		return false, nil
	case err != nil:
		return false, gat.SiteErrorf(h.Name, "check for the run's files: %w", err)
	case !strings.HasSuffix(string(out), "end\n"):
		return false, gat.SiteErrorf(h.Name, "check for the run's files: unexpected output %q", firstLine(out))
	}
	return strings.HasPrefix(string(out), "there"), nil
}
