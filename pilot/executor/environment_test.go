//go:build linux

package executor

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// Workers get the login environment of their host, or the terminal's environment if the pilot was started
// from a terminal.
func TestFindEnvironment(t *testing.T) {
	home := t.TempDir()
	for _, name := range []string{".profile", ".bash_profile"} { // for sh and for bash
		if err := os.WriteFile(filepath.Join(home, name), []byte("WHO=login; export WHO\nif [ -n \"$BASH_VERSION\" ]; then eval 'module() { :; }; export -f module'; fi\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("HOME", home)
	t.Setenv("WHO", "nobody")
	t.Setenv("PMI_RANK", "3")
	t.Setenv("GAT_JOB", "15")
	for _, tt := range []struct {
		name, typed string
		inJob       bool
		who         string
	}{
		{"remote host", "", false, "login"},
		{"remote batch job", "", true, "login"},
		{"local pilot", "1", false, "nobody"},
		{"local batch job", "1", true, "nobody"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv(loginenv.TerminalVariable, tt.typed)
			s, err := FindEnvironment(t.Context(), &boot.Record{}, tt.inJob)
			if err != nil {
				t.Fatal(err)
			}
			defer s.End()
			env, err := s.get(t.Context())
			if err != nil || !slices.Contains(env, "WHO="+tt.who) || s.warnings != nil {
				t.Errorf("%q, %v, %s; want WHO=%s", env, err, s.warnings, tt.who)
			}
			for _, kv := range env {
				if strings.HasPrefix(kv, "PMI_") || strings.HasPrefix(kv, "GAT_") {
					t.Errorf("the worker inherits the pilot's variable %s", kv)
				}
			}
		})
	}
	_, err := FindEnvironment(t.Context(), &boot.Record{Setup: []string{"true", "no-such-command"}, SetupAt: "sites.toml:7"}, false)
	if err == nil {
		t.Fatal("FindEnvironment succeeded despite a failing setup command")
	}
	r := wire.ReasonOf(err)
	if r.Code != wire.ReasonSetupFailed || !strings.Contains(r.Detail, "no-such-command") || !strings.Contains(r.Detail, "sites.toml:7") {
		t.Errorf("the reason is %v", r)
	}
}

// Check names the program that is not on the PATH.
func TestProgramsMissing(t *testing.T) {
	t.Setenv(loginenv.TerminalVariable, "1")
	s, err := FindEnvironment(t.Context(), &boot.Record{}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.End()
	if err := s.Check(t.Context(), []string{"sh"}); err != nil {
		t.Errorf("sh: %v", err)
	}
	err = s.Check(t.Context(), []string{"sh", "no-such-program"})
	if err == nil {
		t.Fatal("Check succeeded for a missing program")
	}
	if r := wire.ReasonOf(err); r.Code != wire.ReasonMissingProgram || r.Name != "no-such-program" {
		t.Errorf("the reason is %v", r)
	}
}

// Workers get the limits of the login shell, and those of the setup lines on top.
func TestWorkerLimits(t *testing.T) {
	var own syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_AS, &own); err != nil || own.Cur != math.MaxUint64 {
		t.Skip("the test needs an unlimited address space")
	}

	const large = "900000000000" // kB; the race detector reserves many terabytes
	for name, tt := range map[string]struct {
		profile, setup string
		inJob          bool
		want           string // ulimit -v
		warnings       int
	}{
		"profile":            {profile: "ulimit -Sv " + large, want: large},
		"cluster's profile":  {profile: "ulimit -Sv " + large, inJob: true, want: "unlimited"},
		"cluster's setup":    {setup: "ulimit -Sv " + large, inJob: true, want: large},
		"too low in profile": {profile: "ulimit -Sv 500000", want: "unlimited", warnings: 1},
		"too low in setup":   {setup: "ulimit -Sv 500000", want: "unlimited", warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			home := t.TempDir()
			if err := os.WriteFile(filepath.Join(home, ".profile"), []byte("ulimit -Ss 4000; ulimit -Sn 300\n"+tt.profile), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("HOME", home)
			t.Setenv(loginenv.TerminalVariable, "")

			s, err := FindEnvironment(t.Context(), &boot.Record{Setup: []string{"ulimit -n 200", tt.setup}}, tt.inJob)
			if err != nil {
				t.Fatal(err)
			}
			s.End()
			if len(s.warnings) != tt.warnings {
				t.Errorf("got the warnings %q, want %d", s.warnings, tt.warnings)
			}

			x := newExecutor(t, 1)
			x.Environment = s
			got, err := outputOf(t, x, wire.Program{Argv: []string{"sh", "-c", `echo $(ulimit -s) $(ulimit -n) $(ulimit -v)`}})
			if want := "4000 200 " + tt.want; err != nil || got != want {
				t.Errorf("the worker has the limits %q, %v; want %q", got, err, want)
			}
		})
	}
}

// A worker has a UTF-8 locale if the user has one, unless the user has set another for it.
func TestWorkerLocale(t *testing.T) {
	host := []string{"LANG=fr_FR.UTF-8", "LC_NUMERIC=fr_FR.UTF-8", "TZ=CET-1"}
	for name, tt := range map[string]struct {
		user     string
		setup    []string
		lines    []string
		isScript bool
		want     string
	}{
		"the user's":    {user: "de_DE.UTF-8", want: "de_DE.UTF-8,,JST-9"},
		"none":          {user: "C", want: "C,,JST-9"},
		"missing":       {user: "nl_NL.UTF-8", want: "C.UTF-8,,JST-9"},
		"setup":         {user: "de_DE.UTF-8", setup: []string{"LANG=C", "TZ=UTC0"}, want: "C,fr_FR.UTF-8,UTC0"},
		"one in setup":  {user: "de_DE.UTF-8", setup: []string{"LC_NUMERIC=C"}, want: "de_DE.UTF-8,C,JST-9"},
		"kept by setup": {user: "de_DE.UTF-8", lines: []string{"export LANG TZ=CET-1"}, want: "fr_FR.UTF-8,fr_FR.UTF-8,CET-1"},
		"job script":    {user: "de_DE.UTF-8", isScript: true, want: "fr_FR.UTF-8,fr_FR.UTF-8,CET-1"},
	} {
		x := newExecutor(t, 1)
		s := x.Environment
		s.locales = []string{"C", "C.utf8", "de_DE.utf8", "fr_FR.utf8"}
		s.hasLocales = true
		s.env = slices.Concat(s.env, host, tt.setup)
		s.fromSetup = tt.setup
		s.setup = tt.lines

		e := enclosure{x: x, attempt: new(attempt)}
		e.attempt.start.Program = &wire.Program{Locale: tt.user, TimeZone: "JST-9"}
		if tt.isScript {
			e.attempt.start.Program.Script = new(wire.Script)
		}
		env, err := e.baseEnvironment(t.Context())
		got := valueOf(env, "LANG") + "," + valueOf(env, "LC_NUMERIC") + "," + valueOf(env, "TZ")
		if err != nil || got != tt.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, tt.want)
		}
	}
}
