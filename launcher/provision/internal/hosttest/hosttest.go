// Package hosttest provides in-memory hosts that simulate the shell scripts of package host. It is for
// tests of code that prepares and cleans hosts, and works inside [testing/synctest].
//
// A host does not interpret the scripts. It recognizes each script by its text and simulates its effect.
// The tests of package host run the scripts in real shells.
package hosttest

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// Base is the user's scratch directory on every host, until [Host.TakeBase] is called.
const Base = "/scratch"

// A Host is a machine in memory with a shell. Set its fields before the first login.
type Host struct {
	*gatmem.Machine

	Name  string
	Cores int
	Home  string   // the user's home directory, which also serves as the base directory there; may be empty
	Paths []string // the paths that exist on the host, as [host.SurveyScript] reports them

	// Pilot is the program that an uploaded pilot binary runs. Its context ends when the session's
	// directory is removed.
	Pilot gatmem.Program

	// BeforeScript, if set, is called with the text of each script before it takes effect.
	BeforeScript func(text string)

	mu       sync.Mutex
	base     string
	sessions map[string]*session // by directory
}

// A session is a session's directory with the processes that run from it.
type session struct {
	ctx      context.Context
	kill     context.CancelFunc
	uploaded atomic.Bool
}

// New returns a host with four cores. The caller must close it.
func New(name string) *Host {
	h := &Host{Machine: gatmem.New(), Name: name, Cores: 4, base: Base, sessions: make(map[string]*session)}
	h.Install("/bin/sh", h.shell)
	return h
}

// Sessions returns the session directories that exist on the host.
func (h *Host) Sessions() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.sessions))
}

// MakeSession creates the directory of a session, as a probe does, and returns its path.
func (h *Host) MakeSession(id wire.SessionID) string { return h.makeSessionIn(h.currentBase(), id) }

func (h *Host) makeSessionIn(base string, id wire.SessionID) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	dir := path.Join(base, sessiondir.Name(id))
	if h.sessions[dir] == nil {
		ctx, kill := context.WithCancel(context.Background())
		h.sessions[dir] = &session{ctx: ctx, kill: kill}
		h.Mkdir(base) //nolint:errcheck // it may exist
		h.Mkdir(dir)  //nolint:errcheck // it may exist
	}
	return dir
}

// Wipe removes a session's directory and kills its processes, as a cleanup or a reboot does.
func (h *Host) Wipe(dir string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.sessions[dir]; s != nil {
		s.kill()
		delete(h.sessions, dir)
	}
}

// TakeBase makes later probes choose another base directory, as they do if another user has taken the path.
func (h *Host) TakeBase() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.base += "x"
}

func (h *Host) currentBase() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.base
}

// shell handles "/bin/sh -c TEXT NAME ARGS...". An unknown script succeeds without output.
func (h *Host) shell(ctx context.Context, p *gatmem.Proc) int {
	text := p.Args[2]
	args := p.Args[min(4, len(p.Args)):]
	if h.BeforeScript != nil {
		h.BeforeScript(text)
	}
	switch text {
	case host.ProbeScript:
		h.probe(args[0], args[1], p.Stdout)
	case host.UploadScript.Text(), host.EquippedScript.Text(), host.PilotScript.Text(), host.WriteScript.Text(), host.ReadScript.Text():
		return h.shellInDir(ctx, p, text, path.Join(args[0], args[1]), args[2:])
	case host.SurveyScript:
		for _, name := range args {
			digit := "0"
			if slices.Contains(h.Paths, name) {
				digit = "2"
			}
			fmt.Fprint(p.Stdout, digit)
		}
	case host.FindScript:
		if slices.Contains(h.Sessions(), path.Join(Base, args[0])) {
			fmt.Fprintln(p.Stdout, "base", Base)
		}
		fmt.Fprintln(p.Stdout, "end")
	case host.CleanScript:
		h.Wipe(path.Join(args[0], args[1]))
		fmt.Fprintln(p.Stdout, "end")
	}
	return 0
}

// probe simulates [host.ProbeScript]. Every place but the home directory stands for the scratch space.
func (h *Host) probe(session, place string, out io.Writer) {
	base := h.currentBase()
	if h.Home != "" && place == h.Home {
		base = h.Home
		fmt.Fprintln(out, "home")
	}
	if session != host.InspectOnly {
		h.makeSessionIn(base, wire.SessionID(session))
	}
	fmt.Fprintf(out, "platform %s\nhost %s\nhomedir %s\nfrom 10.0.0.1\ncores %d\nbase %s\n", host.UsualPlatform, h.Name, h.Home, h.Cores, base)
}

// shellInDir simulates a [host.DirScript].
func (h *Host) shellInDir(ctx context.Context, p *gatmem.Proc, text, dir string, args []string) int {
	h.mu.Lock()
	s := h.sessions[dir]
	h.mu.Unlock()
	if s == nil {
		return host.ExitGone
	}

	switch text {
	case host.UploadScript.Text():
		if _, err := io.Copy(io.Discard, p.Stdin); err != nil {
			return 1
		}
		s.uploaded.Store(true)
		fmt.Fprintln(p.Stdout, "ok")
	case host.EquippedScript.Text():
		if args[0] == "" || s.uploaded.Load() {
			fmt.Fprintln(p.Stdout, "there")
		}
		fmt.Fprintln(p.Stdout, "end")
	case host.WriteScript.Text():
		data, err := io.ReadAll(p.Stdin)
		if err != nil || h.WriteFile(path.Join(dir, args[0]), data, 0o600) != nil {
			return 1
		}
	case host.ReadScript.Text():
		data, err := h.ReadFile(path.Join(dir, args[0]))
		if err != nil {
			return 1
		}
		_, _ = p.Stdout.Write(data) // an error means that the caller has stopped reading
	case host.PilotScript.Text():
		return h.runPilot(ctx, p, s, dir, args)
	}
	return 0
}

// runPilot simulates [host.PilotScript].
func (h *Host) runPilot(ctx context.Context, p *gatmem.Proc, s *session, dir string, args []string) int {
	if !s.uploaded.Load() {
		return host.ExitGone
	}

	pilot := &gatmem.Proc{Args: args[1:], Dir: dir, Stdin: p.Stdin, Stdout: p.Stdout, Stderr: p.Stderr}
	if args[0] != "" {
		output := appender{h, path.Join(dir, args[0])}
		if _, err := output.Write(nil); err != nil {
			return 1
		}
		pilot.Stdout = output
		pilot.Stderr = output
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	return h.Pilot(ctx, pilot)
}

// An appender appends to a file of a host.
type appender struct {
	host *Host
	file string
}

func (a appender) Write(p []byte) (int, error) {
	old, _ := a.host.ReadFile(a.file) // the file may be new
	return len(p), a.host.WriteFile(a.file, slices.Concat(old, p), 0o600)
}

// Backend is a [gatmem.Backend] with its own URL scheme, whose sites have the given kind.
type Backend struct {
	gatmem.Backend
	Scheme   string
	SiteKind gat.Kind
}

// Schemes implements [gat.Backend].
func (b Backend) Schemes() []string { return []string{b.Scheme} }

// Kind implements [gat.Kinded].
func (b Backend) Kind() gat.Kind { return b.SiteKind }
