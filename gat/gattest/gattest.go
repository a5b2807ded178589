package gattest

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"path"
	"strconv"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// Timeout is the suite's timeout for an expected event.
const Timeout = 60 * time.Second

// Harness describes a site to the suite. Open and Dir are required.
type Harness struct {
	// Open returns a new login, or fails the test. Many logins may be open at once. The suite closes the
	// login.
	Open func(t testing.TB) gat.Login

	// Dir is an existing, empty directory at the site, absolute and without
	// symbolic links, that the caller removes afterwards.
	Dir string

	// Tool returns the argument list of a tool at the site. Nil means Shell.
	Tool func(tool string, args ...string) []string

	// Find describes the live processes at the site whose arguments or
	// environment contain text. Nil skips the checks for leftovers and secrets.
	Find func(text string) []string

	// Listing returns everything that the middleware shows another user about the site's jobs. Nil skips
	// the check that it contains no secret.
	Listing func(t testing.TB) string

	// PublicScripts is the field of the site's [gat.Kind]. If it is set, jobs with input or files must be
	// rejected.
	PublicScripts bool

	// Foreign is a well-formed identifier of a job that the site has no record
	// of. Empty means "no-such-job".
	Foreign gat.JobID

	// Break cuts the connection of a login. Nil skips that test.
	Break func(t testing.TB, l gat.Login)

	// Inner is a host to log in to from the site. Empty skips that test. The
	// tools must work there too.
	Inner string

	// NoKill is set if closing a process cannot kill a command that neither reads nor writes.
	NoKill bool

	// MissesStrays is set if cancelling a job does not kill processes that left the job's session.
	MissesStrays bool

	// NoExit is set if the middleware cannot distinguish a failed job from a successful one.
	NoExit bool

	// Timeout replaces the constant [Timeout] for middleware that is slow to report a job's state.
	Timeout time.Duration

	// MaxStdin is how many bytes of input a job can have. 0 means [gat.MaxStdin].
	MaxStdin int

	// Read returns the contents of a file at a site whose logins cannot transfer files. If it is nil, such
	// a site skips the tests that read files.
	Read func(path string) ([]byte, error)
}

// Test runs the conformance suite. It returns when all subtests have finished.
func Test(t *testing.T, h Harness) {
	if h.Tool == nil {
		h.Tool = Shell
	}
	if h.Timeout == 0 {
		h.Timeout = Timeout
	}
	if h.Foreign == "" {
		h.Foreign = "no-such-job"
	}
	l := h.Open(t)
	_, runs := l.(gat.Runner)
	_, files := l.(gat.Files)
	_, inward := l.(gat.Inward)
	l.Close()

	group := func(name string, able bool, lack string, tests map[string]func(*site)) {
		t.Run(name, func(t *testing.T) {
			if !able {
				t.Skip(lack)
			}
			for name, test := range tests {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					test(h.site(t))
				})
			}
		})
	}
	group("login", true, "", loginTests)
	group("jobs", true, "", jobTests)
	group("run", runs, "the login cannot run commands", runTests)
	group("files", files, "the login cannot transfer files", fileTests)
	group("inward", inward && h.Inner != "", "the login does not implement Inward, or the harness names no inner host", inwardTests)
}

// site is the login and context of one test.
type site struct {
	*testing.T
	Harness
	gat.Login
	ctx context.Context
}

func (h Harness) site(t *testing.T) *site {
	ctx, cancel := context.WithTimeout(t.Context(), 2*h.Timeout)
	t.Cleanup(cancel)
	l := h.Open(t)
	t.Cleanup(func() { l.Close() })
	return &site{t, h, l, ctx}
}

// newLogin makes another login to the same site.
func (s *site) newLogin() *site { return s.Harness.site(s.T) }

// file returns a path at the site that no other test uses.
func (s *site) file() string { return path.Join(s.Dir, "f-"+rand.Text()) }

// mark returns an environment with a unique marker, and the marker's text for Harness.Find.
func (s *site) mark() (env []string, text string) {
	text = "mark-" + rand.Text()
	return []string{"GATTEST_MARK=" + text}, text
}

// eventually waits until a condition holds.
func (s *site) eventually(what string, holds func() bool) {
	s.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(s.Timeout); ; {
		if holds() {
			return
		}
		if time.Now().After(deadline) {
			s.Fatalf("timed out waiting until %s (%v)", what, s.Timeout)
		}
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			s.Fatalf("%s: %v", what, s.ctx.Err())
		}
	}
}

// awaitProcesses waits until at least n processes have the marker text.
func (s *site) awaitProcesses(text string, n int) {
	s.Helper()
	if s.Find == nil {
		return
	}
	s.eventually("the processes run", func() bool { return len(s.Find(text)) >= n })
}

// awaitGone waits until no process has the marker text.
func (s *site) awaitGone(text string) {
	s.Helper()
	if s.Find == nil {
		s.Log("not checking for leftover processes: the harness has no Find")
		return
	}
	s.eventually("no process is left", func() bool { return len(s.Find(text)) == 0 })
}

// checkClass fails the test unless err is of the class wanted.
func (s *site) checkClass(err error, want gat.Class, of string) {
	s.Helper()
	if err == nil {
		s.Errorf("%s: no error, want one of class %v", of, want)
	} else if got := gat.ClassOf(err); got != want {
		s.Errorf("%s: error of class %v, want %v: %v", of, got, want, err)
	}
}

// result is the output and exit status of a command.
type result struct {
	out, errs []byte
	code      int
}

// run runs a command with the given input and waits for it.
func (s *site) run(c gat.Command, input []byte) (result, error) {
	p, err := s.Login.(gat.Runner).Run(s.ctx, c)
	if err != nil {
		return result{}, err
	}
	defer p.Close()
	go func() { // this goroutine exits when the process ends, at the latest on p.Close
		_, _ = p.Stdin().Write(input)
		p.Stdin().Close()
	}()
	errs := make(chan []byte, 1)
	go func() {
		b, _ := io.ReadAll(p.Stderr())
		errs <- b
	}()
	out, err := io.ReadAll(p.Stdout())
	if err != nil {
		return result{}, err
	}
	code, err := p.Wait()
	return result{out, <-errs, code}, err
}

// mustRun runs a tool without input, and fails the test on an error.
func (s *site) mustRun(tool string, args ...string) result {
	s.Helper()
	r, err := s.run(gat.Command{Argv: s.Tool(tool, args...)}, nil)
	if err != nil {
		s.Fatalf("run %s: %v", tool, err)
	}
	return r
}

// read returns the contents of a file at the site, using Harness.Read or [gat.Files]. It skips the test if
// neither is available.
func (s *site) read(name string) ([]byte, error) {
	if s.Read != nil {
		return s.Read(name)
	}
	f, ok := s.Login.(gat.Files)
	if !ok {
		s.Skip("cannot read files at the site: the login cannot transfer files")
	}
	var b bytes.Buffer
	err := f.Get(s.ctx, name, &b, -1)
	return b.Bytes(), err
}

// awkward lists arguments that a shell would change unless they are quoted correctly.
var awkward = []string{
	"plain", "", " ", "two words", " lead and trail ", "tab\there", "new\nline", "\n", "trail\n", "cr\r\n",
	`'`, `''`, `"`, `it's "quoted"`, `\`, `\\`, `\n`, `a\ b`, "$HOME", "${HOME}", "$(echo no)", "`echo no`", "$$",
	"!", "!!", "!$", "*", "?", "[a-z]", "~", "~root", "#no comment", "-n", "--", "-e", "a;b", "a&b", "a|b", "<in", ">out",
	"(sub)", "{a,b}", "%s%n", "%PATH%", "^", "=", "A=B", "naïve", "日本語", "😀", "\xff\xfe", "\x01\x1b[31m\x7f",
}

// variables returns an environment with one variable for each value, and the names of the variables.
func variables(values []string) (names, env []string) {
	for i, value := range values {
		name := "GATTEST_V" + strconv.Itoa(i)
		names = append(names, name)
		env = append(env, name+"="+value)
	}
	return names, env
}

func list(args []string) string {
	var b bytes.Buffer
	for _, a := range args {
		b.WriteString(a)
		b.WriteByte(0)
	}
	return b.String()
}
