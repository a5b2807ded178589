package process_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// withResults returns a worker that runs a script in a new directory for results.
func withResults(t *testing.T, script string) process.Spec {
	spec := sh("w", script)
	spec.OutsideDir = t.TempDir()
	spec.ResultDirs = []string{spec.OutsideDir}
	return spec
}

func TestWritersFinish(t *testing.T) {
	for name, test := range map[string]struct{ script, stdout, file string }{
		"stdout":       {script: `(sleep 0.2; echo late) 2>/dev/null &`, stdout: "late\n"},
		"stderr":       {script: `(sleep 0.2; echo late >out) >/dev/null &`, file: "late\n"},
		"file":         {script: `(sleep 0.2; echo late) >out 2>/dev/null &`, file: "late\n"},
		"next process": {script: `(sleep 0.1; (sleep 0.1; echo late) &) >out 2>/dev/null &`, file: "late\n"},
		"full pipe":    {script: `head -c 5000000 /dev/zero >&2 && echo late &`, stdout: "late\n"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := withResults(t, test.script)
			p := start(t, open(t, 1), spec)
			stdout, _ := drain(p)
			e := exit(t, p)

			file, _ := os.ReadFile(filepath.Join(spec.OutsideDir, "out"))
			if stdout != test.stdout || string(file) != test.file {
				t.Errorf("stdout has %q and the file %q; want %q and %q", stdout, file, test.stdout, test.file)
			}
			if !e.Success() || e.Strays != 0 || e.Unfinished != nil {
				t.Errorf("exit %#v", e)
			}
		})
	}
}

// Each of these processes would create the file late if it were given two seconds.
func TestOtherProcessesGetNoTime(t *testing.T) {
	const late = `(: >ready; sleep 2; : >late)`
	const awaitReady = `until [ -e ready ]; do sleep 0.01; done`
	for name, script := range map[string]string{
		"daemon":       late + ` >/dev/null 2>&1 & ` + awaitReady,
		"reader":       `: >in; ` + late + ` <in >/dev/null 2>&1 & ` + awaitReady,
		"deleted file": late + ` >gone 2>&1 & ` + awaitReady + `; rm gone`,
		"failure":      late + ` >out & exit 1`,
	} {
		t.Run(name, func(t *testing.T) {
			spec := withResults(t, script)
			p := start(t, open(t, 1), spec)
			drain(p)
			e := exit(t, p)
			if _, err := os.Stat(filepath.Join(spec.OutsideDir, "late")); err == nil || e.Unfinished != nil {
				t.Errorf("the guard has waited for the process; exit %#v", e)
			}
		})
	}
}

// A request to stop the worker ends the wait, and the guard reports the open files and the unread input.
func TestKillEndsWaitForWriters(t *testing.T) {
	const slow = `(while kill -0 $main 2>/dev/null; do sleep 0.01; done; echo waiting >&2; sleep 30)`
	for name, test := range map[string]struct{ script, unfinished string }{
		"file":            {`mkdir sub; ` + slow + ` >sub/out &`, "sub/out"},
		"unread input":    {`{ echo rows | { dd bs=1 count=1 >/dev/null 2>&1; sleep 0.1; ` + slow + `; }; } &`, process.PipedInput},
		"endless input":   {`sleep 30 | ` + slow + ` &`, ""},
		"only the output": {slow + ` &`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			spec := withResults(t, "main=$$; "+test.script)
			p := start(t, open(t, 1), spec)
			if _, err := p.Stderr.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}

			p.Kill(0)
			drain(p)
			got := strings.Join(exit(t, p).Unfinished, " ")
			if strings.TrimPrefix(got, spec.OutsideDir+"/") != test.unfinished {
				t.Errorf("%q is unfinished, want %q", got, test.unfinished)
			}
		})
	}
}
