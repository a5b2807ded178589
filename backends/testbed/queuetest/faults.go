package queuetest

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
)

// testRefused checks that Submit rejects a job that cannot run, with an error that names the cause. This
// applies whether the scheduler would reject the job or leave it pending forever.
func testRefused(s *site) {
	for name, r := range s.Refused {
		spec := s.sleeper()
		spec.Resources = r.Request
		ids, err := s.login.Submit(s.ctx, spec)
		s.refused(err, gat.Invalid, r.Substring, name)
		if len(ids) > 0 {
			s.Errorf("%s: jobs %q are in the queue", name, ids)
			_ = s.login.Cancel(s.ctx, ids...)
		}
	}
}

// testWaiting checks that a job that will never start is reported as Held, with the reason.
func testWaiting(s *site) {
	for name, r := range s.Waiting {
		spec := s.sleeper()
		spec.Resources = r.Request
		ids := s.submit(spec)
		all := s.until(name+" is held", ids, func(st gat.JobStatus) bool { return st.State == gat.Held })
		if !strings.Contains(all[0].Reason, r.Substring) {
			s.Errorf("%s: held with the reason %q, want one that contains %q", name, all[0].Reason, r.Substring)
		}
		s.cancel(ids)
	}
}

// testFull checks that a job that waits for other users' jobs is reported as Queued.
func testFull(s *site) {
	free := s.Cluster.Fill(s.T, 2*waitTimeout)
	// The user's default filters for the status commands, and variables inherited from another job, must
	// have no effect.
	s.sh(`cp -p .bashrc .kept; echo "-s r" >.sge_qstat
echo 'export SQUEUE_STATES=RUNNING SINFO_PARTITION=none SLURM_ARRAY_JOB_ID=1 SLURM_ARRAY_TASK_ID=7 SLURM_MEM_PER_CPU=1 SBATCH_ARRAY_INX=1-9' >.bashrc`)
	s.login.Close()
	s.login = s.open()
	ids := s.submit(s.sleeper())
	for range 5 {
		s.until("the job is queued", ids, func(st gat.JobStatus) bool {
			if st.State != gat.Queued {
				s.Fatalf("while the cluster is full the job is %v: %s", st.State, st.Reason)
			}
			return true
		})
		s.wait(pollInterval)
	}
	free()
	s.runs(ids)
	s.cancel(ids)
	s.sh("mv .kept .bashrc; rm .sge_qstat")
}

// testBanners checks that job IDs are found among other output from a wrapper script.
func testBanners(s *site) {
	undo := s.Cluster.Wrap(s.T, s.Cluster.Head, s.Submit, `echo "*** 24 nodes are down for maintenance until 12:00 ***"
echo "your balance: 4711 hours" >&2
"$real" "$@"
status=$?
echo "*** questions? call 31415926 ***"
exit $status`)
	ids := s.submit(s.sleeper())
	undo()
	s.runs(ids)
	s.cancel(ids)
}

// testGarbage checks that invalid output from the status command never makes a job appear to have ended.
func testGarbage(s *site) {
	ids := s.submit(s.sleeper())
	s.runs(ids)
	for name, script := range map[string]string{
		"fails":               `echo "` + s.Status + `: error: something broke" >&2; exit 1`,
		"prints nothing":      `exit 0`,
		"is cut off":          `"$real" "$@" | head -c 30; kill -9 $$`,
		"prints binary data":  `head -c 4096 /dev/urandom`,
		"prints an HTML page": `echo "<html><body>503 Service Unavailable</body></html>"`,
		"prints banners":      `echo "*** welcome ***"; "$real" "$@"; echo "*** bye ***"`,
	} {
		undo := s.Cluster.Wrap(s.T, s.Cluster.Head, s.Status, script)
		for range 3 {
			all, err := s.login.Status(s.ctx, ids...)
			switch {
			case err != nil && gat.ClassOf(err) != gat.Transient:
				s.Errorf("a status command that %s: %v", name, err)
			case err == nil && all[0].State.Final():
				s.Errorf("with a status command that %s, a running job is reported as %v: %s", name, all[0].State, all[0].Reason)
			}
			s.wait(pollInterval)
		}
		undo()
	}
	s.runs(ids)
	s.cancel(ids)
}

// testCancelRefused checks that a job is still reported as running after the scheduler refuses to cancel
// it.
func testCancelRefused(s *site) {
	ids := s.submit(s.sleeper())
	s.runs(ids)
	undo := s.Cluster.Wrap(s.T, s.Cluster.Head, s.Cancel, `echo "`+s.Cancel+`: you are not authorized to do that: Permission denied" >&2; exit 1`)
	err := s.login.Cancel(s.ctx, ids...)
	if err == nil || !strings.Contains(err.Error(), "denied") {
		s.Errorf("Cancel returned %v, want the scheduler's refusal", err)
	}
	undo()
	s.runs(ids)
	s.cancel(ids)
}

// testStartupFiles checks that jobs work with unusual shell startup files.
func testStartupFiles(s *site) {
	for name, files := range map[string]string{
		"set -e":    `printf 'set -e\nset -u\nfalse_friend() { false; }\nCDPATH=/tmp\nexport GREP_OPTIONS=--color=always\n' >.bashrc; cp .bashrc .profile`,
		"noise":     `printf 'echo "Last login: never"\necho quota >&2\n' >.bashrc; cp .bashrc .profile`,
		"no HOME":   `printf 'unset HOME USER LOGNAME\n' >.bashrc`,
		"umask 777": `printf 'umask 777\n' >.bashrc; cp .bashrc .profile`,
	} {
		s.sh("cp -p .bashrc .kept; " + files)
		s.login.Close()
		s.login = s.open()
		spec, out := s.script("echo end")
		spec.Files = nil
		if !s.NoFiles {
			spec.Files = []gat.JobFile{{Name: "program", Mode: 0o700, Data: []byte("#!/bin/sh\necho end\n")}}
			spec.Argv = []string{"./program"}
		}
		if name == "umask 777" {
			spec.Stderr = ""
			out = "" // with this umask, the user cannot read the output file
		}
		ids := s.submit(spec)
		if out != "" {
			s.read(out, "end")
		}
		s.done(ids)
		s.sh("mv .kept .bashrc; rm -f .profile")
		if s.Failed() {
			s.Fatalf("failed with the startup files %q", name)
		}
	}
}

// testQuota checks that a job runs even if the home directory is full.
func testQuota(s *site) {
	for _, h := range s.Cluster.Hosts() {
		s.Cluster.QuotaFull(s.T, h)
	}
	spec, out := s.script("echo end; exec sleep 1009")
	if !s.NoFiles {
		spec.Files = []gat.JobFile{{Name: "program", Mode: 0o700, Data: []byte("#!/bin/sh\necho end\nexec sleep 1009\n")}}
		spec.Argv = []string{"./program"}
	}
	ids := s.submit(spec)
	s.read(out, "end")
	s.cancel(ids)
}

// testController checks that errors are Transient while the controller is stopped, and that a job survives
// the outage.
func testController(s *site) {
	ids := s.submit(s.sleeper())
	s.runs(ids)
	if err := s.Cluster.StopController(s.ctx); err != nil {
		s.Fatal(err)
	}
	started := time.Now()
	_, err := s.login.Submit(s.ctx, s.sleeper())
	s.refused(err, gat.Transient, "", "submit without a controller")
	s.Logf("submit: %v (%v)", err, time.Since(started))
	s.wait(cmp.Or(s.PollEvery, pollInterval)) // until the cached listing has expired
	_, err = s.login.Status(s.ctx, ids...)
	s.refused(err, gat.Transient, "", "status without a controller")
	if err := s.login.Cancel(s.ctx, ids...); err != nil {
		s.refused(err, gat.Transient, "", "cancel without a controller")
	} else {
		s.Error("Cancel succeeded without a controller")
	}
	if err := s.Cluster.StartController(s.ctx); err != nil {
		s.Fatal(err)
	}
	s.runs(ids)
	s.cancel(ids)
}

// testReboot checks that a job is found again after the head node has rebooted.
func testReboot(s *site) {
	ids := s.submit(s.sleeper())
	s.runs(ids)
	if err := s.Cluster.Reboot(s.ctx, s.Cluster.Head); err != nil {
		s.Fatal(err)
	}
	s.login.Close()
	s.login = s.open()
	s.runs(ids)
	s.cancel(ids)
}

// testDeadNode checks the reported state of a job whose node has crashed.
func testDeadNode(s *site) {
	spec, out := s.script("hostname; exec sleep 1009")
	ids := s.submit(spec)
	name := s.read(out, s.Cluster.Head.Name)
	i := slices.IndexFunc(s.Cluster.Nodes, func(h *testbed.Host) bool { return h.Name == name })
	if i < 0 {
		s.Fatalf("the job runs on %q, which is not a compute node", name)
	}
	node := s.Cluster.Nodes[i]
	s.runs(ids)
	if err := s.Cluster.Kill(node); err != nil {
		s.Fatal(err)
	}
	killed := time.Now()
	if len(s.Dead) > 0 {
		all := s.until("the job is reported as lost", ids, func(st gat.JobStatus) bool { return slices.Contains(s.Dead, st.State) })
		s.Logf("after %v the job is %v: %s", time.Since(killed), all[0].State, all[0].Reason)
	}
	if err := s.Cluster.Start(s.ctx, node); err != nil {
		s.Fatal(err)
	}
	s.cancel(ids)
}
