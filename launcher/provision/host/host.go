package host

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// These scripts run on a host under /bin/sh. Their arguments are passed as data, never as shell code.
var (
	//go:embed probe.sh
	probeText string
	//go:embed upload.sh
	uploadText string
	//go:embed guard.sh
	guardText string
	//go:embed find.sh
	findText string
	//go:embed clean.sh
	cleanText string

	UploadScript = InDir(uploadText, downloadText)

	// The following scripts search for directories, or also have work to do if theirs is gone. They therefore call
	// gat_enter themselves.
	ProbeScript = gat.EnterScript + gat.ScratchScript + HeldScript + guardScript + probeText
	FindScript  = gat.EnterScript + findText
	CleanScript = gat.EnterScript + gat.RemoveScript + HeldScript + cleanText
)

// HeldScript defines the shell function holds_results.
//
//go:embed held.sh
var HeldScript string

// guardScript defines the shell function guard. The script that creates a session's directory calls it to
// start a background process, at most one per host, that removes the directory once it is unused.
var guardScript = `# guard DIR SECONDS BESIDE starts a process that removes DIR once it has been unused for SECONDS.
# The caller has entered the parent of DIR.
guard() {
	[ "$2" -gt 0 ] && (set -C; : >"./${1##*/}/guard-$(uname -n)") 2>/dev/null || return 0
	setsid=$(command -v setsid)
	printf %s "$guard_text" | $setsid /bin/sh -s zorilla-guard "$1/" "$2" "$3" >/dev/null 2>&1 &
}
guard_text=` + shellquote.Word(gat.EnterScript+gat.RemoveScript+HeldScript+guardText) + "\n"

// Limits for scripts that run on a host, apart from [gat.Site.Timeout].
const (
	uploadTimeout   = 10 * time.Minute // used if it is longer than the site's timeout
	downloadTimeout = 2 * time.Minute  // the pilot is uploaded after that
	maxAnswer       = 64 << 10         // maximum number of bytes read from each output stream of a script
)

// A Host is a machine of a site that the launcher can log in to. A site has one login host, and may have
// further hosts behind it, which are reached through the login host.
type Host struct {
	Name    string    // the site's name, or SITE/HOST for a host behind the login host
	Behind  string    // for a host behind the login host, its name in the site's host list; otherwise empty
	Gat     *gat.Site // the login to the host
	Scratch string    // scratch directory from the sites file; may be empty
	Cache   string    // directory of the cache from the sites file; may be empty

	Facts

	// SeeksShared makes the probe look at $SCRATCH; see [Facts.SharedPlaces].
	SeeksShared bool

	// Beside is set if this Host stands for a cluster's shared directory. It is the head node's scratch directory. The
	// shared directory is retained while the session has a directory there.
	Beside string
	// OnlyData is set if no program has to run in the session's directory.
	OnlyData bool

	// Hub, if it has an address, is where the host tries to download the pilot binary before it is uploaded.
	// Only its fields Hubs and Name are used.
	Hub Program

	// The session's files move if another user takes their path.
	mu    sync.Mutex
	dir   Dir
	pilot Pilot
	bases []string // the Base of each directory that the session has had on this host
}

// SessionDir returns the directory of a session in a base directory.
func SessionDir(base string, session wire.SessionID) Dir {
	return Dir{Base: base, Name: sessiondir.Name(session)}
}

// Dir returns the session's current directory on the host. It is zero until the host has been probed.
func (h *Host) Dir() Dir {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.dir
}

// SetDir records that the session's directory has been created, or created again.
func (h *Host) SetDir(d Dir) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dir = d
	if !slices.Contains(h.bases, d.Base) {
		h.bases = append(h.bases, d.Base)
	}
}

// Bases returns the base directories in which the session has had a directory on this host.
func (h *Host) Bases() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.bases)
}

// Pilot returns the pilot binary that the host's agents run. It is zero until the binary has been uploaded.
func (h *Host) Pilot() Pilot {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.pilot
}

// SetPilot changes the result of [Host.Pilot].
func (h *Host) SetPilot(p Pilot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pilot = p
}

// seconds formats a lease for scripts, rounded up to whole seconds.
func seconds(lease time.Duration) string {
	return strconv.Itoa(int((lease + time.Second - 1) / time.Second))
}

// ScratchHint is the hint for errors about an unusable scratch directory.
const ScratchHint = "add --set scratch=DIR with a directory of yours that has a plain path and free space, and allows running programs"

// MinFree is the free scratch space, in bytes, below which a failure is attributed to a full disk.
const MinFree = 1 << 20

// Script runs a shell script on the host and returns its stdout. If the script exits with an error, the
// returned error contains its stderr. A script that uses the files of a session needs [Host.RunIn] instead.
func (h *Host) Script(ctx context.Context, text string, stdin io.Reader, args ...string) ([]byte, error) {
	return h.run(ctx, shellArgv(text, args...), stdin)
}

// shellArgv returns the command line that runs a shell script.
func shellArgv(text string, args ...string) []string {
	return append([]string{"/bin/sh", "-c", text, "zorilla"}, args...)
}

func (h *Host) run(ctx context.Context, argv []string, stdin io.Reader) ([]byte, error) {
	p, err := h.Gat.Run(ctx, gat.Command{Argv: argv})
	if err != nil {
		return nil, err
	}
	defer p.Close()
	gat.NoteProgress(ctx)
	result, err := gat.Collect(ctx, watchedProcess{p, &countingReader{p.Stderr(), func(int) { gat.NoteProgress(ctx) }}}, stdin, maxAnswer, maxAnswer)

	switch {
	case err != nil:
		return result.Stdout, err
	case result.Status > 128:
		return result.Stdout, &gat.Error{Class: gat.Transient, Op: gat.OpRun, Err: fmt.Errorf("the remote shell was killed by signal %d", result.Status-128)}
	case result.Status != 0:
		return result.Stdout, &scriptError{status: result.Status, stderr: strings.TrimSpace(string(result.Stderr))}
	}
	return result.Stdout, nil
}

// watchedProcess wraps a process so that output on its stderr resets the watchdog. A slow script writes newlines to
// stderr to show progress.
type watchedProcess struct {
	gat.Process
	stderr io.Reader
}

func (p watchedProcess) Stderr() io.Reader { return p.stderr }

func firstLine(b []byte) string {
	line, _, _ := strings.Cut(strings.TrimSpace(string(b)), "\n")
	return line[:min(len(line), 200)]
}

// scriptError reports that a script ended with a status other than 0.
type scriptError struct {
	status int
	stderr string
}

// HasScriptFailed reports whether err says that a script has run, and has exited with an error.
func HasScriptFailed(err error) bool {
	_, ok := errors.AsType[*scriptError](err)
	return ok
}

func (e *scriptError) Error() string {
	return cmp.Or(e.stderr, fmt.Sprintf("exit status %d", e.status))
}
