//go:build unix

package all_test

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/all"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// TestFindQueue detects the scheduler on hosts where its commands are installed, with and without a
// configured cluster.
func TestFindQueue(t *testing.T) {
	tools := map[string]string{ // the commands' behaviour without a configured cluster
		"sbatch": "exit 1", "sinfo": "echo 'sinfo: fatal: Could not establish a configuration source' >&2; exit 1",
		"qsub": "exit 1", "qconf": "echo 'error: unable to read qmaster name: no such file' >&2; exit 1", "qstat": "exit 1", "squeue": "exit 1",
	}
	for _, c := range []struct {
		name, want, wrong string
		tools             map[string]string
	}{
		{name: "only tools"},
		{name: "slurm", want: "slurm", tools: map[string]string{"sinfo": "echo debug"}},
		{name: "controller down", want: "slurm", tools: map[string]string{"sinfo": "echo 'Unable to contact slurm controller (connect failure)' >&2; exit 1"}},
		{name: "both", want: "slurm", tools: map[string]string{"sinfo": "echo debug", "qconf": "echo host"}},
		{name: "grid engine", want: "sge", tools: map[string]string{"qconf": "echo host"}},
		{name: "oar", want: "oar", tools: map[string]string{"oarsub": "echo 'OAR version : 2.5.9 (Canicule)'"}},
		{name: "condor", want: "condor", tools: map[string]string{"condor_submit": "exit 1", "condor_config_val": "echo MASTER SCHEDD"}},
		{name: "condor execute host", tools: map[string]string{"condor_submit": "exit 1", "condor_config_val": `[ $1 = DAEMON_LIST ] && echo MASTER STARTD`}},
		{name: "torque", wrong: "qsub", tools: map[string]string{"qstat": "echo 'Version: 6.1.3'"}},
		{name: "lsf", wrong: "bsub", tools: map[string]string{"bsub": "exit 0"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			for _, some := range []map[string]string{tools, c.tools} {
				for name, text := range some {
					if err := gattest.WriteProgram(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
						t.Fatal(err)
					}
				}
			}
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
			s, err := gat.NewSite(gat.SiteConfig{Name: "x", URLs: []*url.URL{{Scheme: "local"}}, Backends: all.Registry(), Retries: -1})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			got, err := s.FindQueue(t.Context())
			if c.wrong != "" {
				if err == nil || !strings.Contains(err.Error(), c.wrong) || gat.ClassOf(err) != gat.Permanent {
					t.Errorf("got %v, want a permanent error that names %q", err, c.wrong)
				}
				return
			}
			if err != nil || got != c.want {
				t.Fatalf("found %q, %v, want %q", got, err, c.want)
			}
			if got == "" {
				return
			}
			urls, kind, err := s.UseQueue(got, "")
			if want := (gat.Kind{Here: true, Queue: got, PublicScripts: got == "oar", ReadableSpool: got == "sge", TimeRanges: got == "slurm"}); err != nil || kind != want || kind != s.Kind() || urls[0].Scheme != got+"+local" {
				t.Errorf("UseQueue returned %+v at %v, %v; want %+v", kind, urls, err, want)
			}
			if _, err := s.Find(t.Context(), "none", time.Time{}); errors.Is(err, gat.ErrCannot) {
				t.Errorf("the site still uses the plain host login: %v", err)
			}
		})
	}
}
