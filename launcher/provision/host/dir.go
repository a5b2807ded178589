package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
)

// A Dir is a directory that Zorilla has created on a host. Its path proves nothing: once the directory has been removed,
// another user of the host can create that path again. A command therefore reaches a Dir only as a [DirScript].
type Dir struct {
	Base string // absolute path of the user's private directory in the scratch space
	Name string // path of the directory, relative to Base
}

// Path returns the absolute path of the directory. It is for messages, for the ledger, and for the pilot, which checks
// the directory itself. It must not become part of a shell command.
func (d Dir) Path() string { return path.Join(d.Base, d.Name) }

// ExitGone is the exit status of a [DirScript] whose directory is missing or fails the check.
const ExitGone = 116

// ErrGone reports that a [Dir] is missing, or is not a private directory of the user.
var ErrGone = errors.New("the run's directory is gone, or is not private")

// A DirScript is a shell script that first enters a [Dir] with the function of [gat.EnterScript]. Its first two
// arguments are the Base and the Name of that directory.
type DirScript struct{ text string }

// InDir returns a script that runs body in a [Dir], with the remaining arguments. The body must use only relative
// names. Its first line must be a comment, which receipts show. It may call the shell functions in library.
func InDir(body string, library ...string) DirScript {
	title, rest, _ := strings.Cut(body, "\n")
	enter := fmt.Sprintf(`gat_enter "$1" && gat_enter "./$2" || { echo "$1/$2" >&2; exit %d; }`, ExitGone)
	return DirScript{title + "\n" + gat.EnterScript + strings.Join(library, "") + enter + "\nshift 2\n" + rest}
}

// Text returns the complete script.
func (s DirScript) Text() string { return s.text }

// argv returns the command line that runs the script in d.
func (s DirScript) argv(d Dir, args ...string) []string {
	return shellArgv(s.text, append([]string{d.Base, d.Name}, args...)...)
}

// RunIn runs a script in a directory, and returns its stdout. If the script fails, the error contains its stderr, or
// matches [ErrGone].
func (h *Host) RunIn(ctx context.Context, d Dir, s DirScript, stdin io.Reader, args ...string) ([]byte, error) {
	out, err := h.run(ctx, s.argv(d, args...), stdin)
	if failure, ok := errors.AsType[*scriptError](err); ok && failure.status == ExitGone {
		return nil, fmt.Errorf("%s: %w", d.Path(), ErrGone)
	}
	return out, err
}

// Scripts for single files of a [Dir].
var (
	WriteScript = InDir(`# Writes standard input to the file $1, if it has $2 bytes.
umask 077
cat >"./$1.new" && [ "$(wc -c <"./$1.new")" -eq "$2" ] && mv -f "./$1.new" "./$1"
`)
	ReadScript = InDir(`# Prints the first $2 bytes of the file $1.
head -c "$2" "./$1"
`)
	freeScript = InDir(`# Prints the free space in KiB.
df -Pk . | { read -r _; read -r _ _ _ free _; echo "$free"; }
`)
)

// WriteFile atomically replaces a file of a directory. The file has mode 0600.
func (h *Host) WriteFile(ctx context.Context, d Dir, name string, data []byte) error {
	if _, err := h.RunIn(ctx, d, WriteScript, bytes.NewReader(data), name, strconv.Itoa(len(data))); err != nil {
		return gat.SiteErrorf(h.Name, "write the file %s: %w", name, err)
	}
	return nil
}

// ReadFile returns at most the first limit bytes of a file of a directory.
func (h *Host) ReadFile(ctx context.Context, d Dir, name string, limit int) ([]byte, error) {
	return h.RunIn(ctx, d, ReadScript, nil, name, strconv.Itoa(limit))
}

// FreeNow returns the current free space for the session's directory, in bytes.
func (h *Host) FreeNow(ctx context.Context) (int64, error) {
	out, err := h.RunIn(ctx, h.Dir(), freeScript, nil)
	if err != nil {
		return 0, err
	}
	kib, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	return kib << 10, err
}
