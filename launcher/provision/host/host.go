package host

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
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
	FindScript string
	//go:embed clean.sh
	cleanText string

	ProbeScript  = gat.ScratchScript + guardScript + probeText
	UploadScript = guardScript + downloadText + uploadText
	CleanScript  = gat.RemoveScript + cleanText
)

// guardScript defines the shell function guard. Each script that creates a session's directory calls it to
// start a background process, at most one per host, that removes the directory once it is unused.
var guardScript = `# guard DIR SECONDS BESIDE starts a process that removes DIR once it has been unused for SECONDS.
guard() {
	[ "$2" -gt 0 ] && (set -C; : >"$1/guard-$(uname -n)") 2>/dev/null || return 0
	setsid=$(command -v setsid)
	printf %s "$guard_text" | $setsid /bin/sh -s zorilla-guard "$1/" "$2" "$3" >/dev/null 2>&1 &
}
guard_text=` + shellquote.Word(gat.RemoveScript+guardText) + "\n"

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
	Binary string // path of the pilot binary on the host
	Beside string // if not empty, this host's session directory is retained while the directory Beside exists

	// Hub, if it has an address, is where the host tries to download the pilot binary before it is uploaded.
	// Only its fields Hubs and Name are used.
	Hub Program
}

// SessionDir returns the path of the session's directory on the host.
func (h *Host) SessionDir(session wire.SessionID) string {
	return path.Join(h.Base, sessiondir.Name(session))
}

// seconds formats a lease for scripts, rounded up to whole seconds.
func seconds(lease time.Duration) string {
	return strconv.Itoa(int((lease + time.Second - 1) / time.Second))
}

// ScratchHint is the hint for errors about an unusable scratch directory.
const ScratchHint = "add --set scratch=DIR with a directory of yours that has a plain path and free space, and allows running programs"

// MinFree is the free scratch space, in bytes, below which a failure is attributed to a full disk.
const MinFree = 1 << 20

// FreeNow returns the current free space in the host's scratch directory, in bytes.
func (h *Host) FreeNow(ctx context.Context) (int64, error) {
	out, err := h.Script(ctx, `df -Pk "$1" | { read -r _; read -r _ _ _ free _; echo "$free"; }`, nil, h.Base)
	if err != nil {
		return 0, err
	}
	kib, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	return kib << 10, err
}

// Script runs a shell script on the host and returns its stdout. If the script exits with an error, the
// returned error contains its stderr.
func (h *Host) Script(ctx context.Context, text string, stdin io.Reader, args ...string) ([]byte, error) {
	p, err := h.Gat.Run(ctx, gat.Command{Argv: append([]string{"/bin/sh", "-c", text, "zorilla"}, args...)})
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

// Has reports whether a file exists on the host. It returns false if the check fails.
func (h *Host) Has(ctx context.Context, file string) bool {
	ctx, cancel := h.Gat.WithTimeout(ctx)
	defer cancel()
	_, err := h.Script(ctx, `[ -e "$1" ]`, nil, file)
	return err == nil
}

// scriptError reports that a script ended with a status other than 0.
type scriptError struct {
	status int
	stderr string
}

func (e *scriptError) Error() string {
	return cmp.Or(e.stderr, fmt.Sprintf("exit status %d", e.status))
}
