package queuetest

import (
	"context"
	"crypto/rand"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// testEnvironment checks the GAT_ variables in a job's environment.
func testEnvironment(s *site) {
	spec, out := s.script(`env | grep ^GAT_; echo end`)
	spec.Resources = gat.Resources{Cores: 2, Walltime: 2 * time.Minute}
	ids := s.submit(spec)
	got := make(map[string]string)
	for line := range strings.Lines(s.read(out, "end")) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		got[key] = value
	}
	if got["GAT_JOB"] != string(ids[0]) || (got["GAT_CORES"] != "2" && !s.Blocks) {
		s.Errorf("job %s with 2 cores has the environment %v", ids[0], got)
	}
	left, err := strconv.Atoi(got["GAT_LEFT"])
	plausible := err == nil && left >= 30 && left <= 120
	if !plausible && !s.Blocks {
		s.Errorf("a job of two minutes starts with GAT_LEFT=%q, want 30 to 120", got["GAT_LEFT"])
	}
	s.done(ids)

	// Each task of an array job has its own ID.
	spec, out = s.script(`echo $GAT_JOB`)
	spec.Count = 3
	ids = s.submit(spec)
	s.done(ids)
	lines := strings.Fields(s.read(out, ""))
	slices.Sort(lines)
	var want []string
	for _, id := range ids {
		want = append(want, string(id))
	}
	slices.Sort(want)
	if !slices.Equal(lines, want) {
		s.Errorf("the tasks have GAT_JOB=%q, want %q", lines, want)
	}
}

// testFiles checks that a job's files are sent with the job and removed after it.
func testFiles(s *site) {
	spec, out := s.script("")
	spec.Files = []gat.JobFile{
		{Name: "program", Mode: 0o700, Data: []byte("#!/bin/sh\ncat data\nls -ld . | cut -c1-10\nhostname\npwd\necho end\n[ \"$1\" = quick ] || exec sleep 1009\n")},
		{Name: "data", Mode: 0o600, Data: []byte("carried\n")},
	}
	spec.Argv = []string{"./program", "quick"}
	ids := s.submit(spec)
	got := s.read(out, "end")
	if !strings.HasPrefix(got, "carried\ndrwx------\n") || strings.Contains(got, "\n"+s.Cluster.Head.Name+"\n") {
		s.Errorf("a job with files printed %q, want its data, a private directory and a compute node's name", got)
	}
	s.done(ids)
	spec.Argv = []string{"./program", "slow"}
	ids = s.submit(spec)
	s.read(out, "end")
	s.cancel(ids)
}

// testNodes checks that a multi-node job runs its command once on each node.
func testNodes(s *site) {
	n := min(3, len(s.Cluster.Nodes))
	spec, _ := s.script("")
	dir := s.Cluster.SharedDir() + "/nodes"
	s.sh("mkdir " + dir)
	text := `echo "$(hostname) $GAT_NODE $GAT_JOB" >` + dir + `/$(hostname); exec sleep 1009`
	spec.Argv = []string{"/bin/sh", "-c", text}
	if !s.NoFiles && !s.FilesOnFirstNode {
		large := make([]byte, 1<<20) // the size of a real program, which exceeds a pipe's buffer
		rand.Read(large)
		spec.Files = []gat.JobFile{
			{Name: "program", Mode: 0o700, Data: []byte("#!/bin/sh\n[ $(wc -c <large) -eq 1048576 ] && " + text + "\n")},
			{Name: "large", Mode: 0o600, Data: large},
		}
		spec.Argv = []string{"./program"}
	}
	spec.Stderr = ""
	spec.Resources = gat.Resources{Shape: gat.Multi, Nodes: n}
	ids := s.submit(spec)
	var got []string
	for deadline := time.Now().Add(waitTimeout); len(got) < n; {
		got = strings.Split(s.sh("cat "+dir+"/* 2>/dev/null || true"), "\n")
		if time.Now().After(deadline) {
			s.Fatalf("a job with %d nodes printed only %q", n, got)
		}
		s.wait(100 * time.Millisecond)
	}
	var numbers []string
	for _, line := range got {
		f := strings.Fields(line)
		if len(f) != 3 || f[2] != string(ids[0]) {
			s.Fatalf("a node of job %s printed %q, want its name, its index and the job's ID", ids[0], line)
		}
		numbers = append(numbers, f[1])
	}
	slices.Sort(numbers)
	for i := range n {
		if numbers[i] != strconv.Itoa(i) {
			s.Errorf("the nodes have the indexes %q, want consecutive ones from 0", numbers)
			break
		}
	}
	s.cancel(ids)
	s.sh("rm -r " + dir)
}

// testInside checks that a command can be run inside a job, using the scheduler's own mechanism.
func testInside(s *site) {
	testEachNode(s)
	spec, out := s.script(`hostname; exec sleep 1009`)
	spec.Resources.Inside = true
	ids := s.submit(spec)
	node := s.read(out, s.Cluster.Head.Name)
	s.runs(ids)
	p, err := s.login.(gat.Insider).Inside(s.ctx, ids[0], 0, gat.Command{Argv: []string{"/bin/sh", "-c", `hostname; read -r line; echo "<$line> $1"; cat`, "sh", "an 'odd' $word"}})
	if err != nil {
		s.Fatal(err)
	}
	defer p.Close()
	exchange := func(input, want string) {
		s.Helper()
		if input != "" {
			if _, err := io.WriteString(p.Stdin(), input); err != nil {
				s.Fatal(err)
			}
		}
		got := make([]byte, len(want))
		if _, err := io.ReadFull(p.Stdout(), got); err != nil || string(got) != want {
			s.Fatalf("after the input %q, the command printed %q (%v), want %q", input, got, err, want)
		}
	}
	exchange("", node+"\n")
	exchange("hello\n", "<hello> an 'odd' $word\n")
	exchange("byte by byte", "byte by byte") // without a newline
	p.Stdin().Close()
	if code, err := p.Wait(); err != nil || code != 0 {
		s.Errorf("the command exited with %d, %v", code, err)
	}
	s.runs(ids)
	s.cancel(ids)
	if _, err := s.login.(gat.Insider).Inside(s.ctx, ids[0], 0, gat.Command{Argv: []string{"/bin/true"}}); err == nil {
		ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
		defer cancel()
		p, _ := s.login.(gat.Insider).Inside(ctx, ids[0], 0, gat.Command{Argv: []string{"/bin/true"}})
		if code, err := p.Wait(); code == 0 && err == nil {
			s.Error("a command ran inside a job that has ended")
		}
		p.Close()
	}
}

// testEachNode runs a command inside a job on each of the job's nodes.
func testEachNode(s *site) {
	if s.NoMulti {
		return
	}
	n := min(3, len(s.Cluster.Nodes))
	spec := s.sleeper()
	spec.Resources = gat.Resources{Shape: gat.Multi, Nodes: n, Inside: true}
	ids := s.submit(spec)
	s.runs(ids)
	seen := make(map[string]bool)
	for node := range n + 1 {
		p, err := s.login.(gat.Insider).Inside(s.ctx, ids[0], node, gat.Command{Argv: []string{"hostname"}})
		if err != nil {
			s.Fatal(err)
		}
		p.Stdin().Close()
		go io.Copy(io.Discard, p.Stderr()) //nolint:errcheck // it only drains the stream
		out, _ := io.ReadAll(p.Stdout())
		code, err := p.Wait()
		p.Close()
		name := strings.TrimSpace(string(out))
		failed := code != 0 || err != nil
		wrongHost := name == s.Cluster.Head.Name || seen[name]
		if node < n && (failed || wrongHost) {
			s.Errorf("on node %d of the job, hostname printed %q with status %d, %v; earlier nodes: %v", node, name, code, err, seen)
		} else if node == n && code == 0 {
			s.Errorf("a job with %d nodes has an additional node %q", n, name)
		}
		seen[name] = true
	}
	s.cancel(ids)
}

// testWarning checks that the job's command receives the scheduler's warning signal.
func testWarning(s *site) {
	spec, out := s.script(`trap 'echo warned; exit 0' USR1 USR2 TERM XCPU; echo up; while :; do sleep 0.1; done`)
	spec.Resources = *s.Warned
	ids := s.submit(spec)
	if s.Warn != "" {
		s.await(out, "up")
		s.sh(s.Warn + " " + string(ids[0]))
	}
	s.read(out, "warned")
	s.ends(ids)
}

// testNames checks job names that some schedulers do not accept unchanged.
func testNames(s *site) {
	for _, name := range []string{"1st", "a-b_c.d", "a" + strings.Repeat("b", 60)} {
		spec, out := s.script("echo end")
		spec.Name = name
		ids := s.submit(spec)
		s.read(out, "end")
		s.done(ids)
	}
}

// testMany checks that submitting or cancelling many jobs needs few remote commands.
func testMany(s *site) {
	const n = 200
	commands := func() int {
		// grep exits with status 1 if there has been no session.
		out, err := s.Cluster.Head.Exec(s.ctx, "sh", "-c", "grep -c '^Starting session' /var/log/sshd.log || [ $? -eq 1 ]")
		if err != nil {
			s.Fatal(err)
		}
		count, err := strconv.Atoi(strings.TrimSpace(string(out)))
		if err != nil {
			s.Fatal(err)
		}
		return count
	}
	before := commands()
	spec := s.sleeper()
	spec.Count = n
	ids := s.submit(spec)
	if used := commands() - before; used > 3 {
		s.Errorf("submitting %d jobs took %d remote commands, want at most 3", n, used)
	}
	s.until("some jobs run", ids[:1], func(st gat.JobStatus) bool { return st.State == gat.Running })
	before = commands()
	if err := s.login.Cancel(s.ctx, ids...); err != nil {
		s.Fatal(err)
	}
	if used := commands() - before; used > 3 {
		s.Errorf("cancelling %d jobs took %d remote commands, want at most 3", n, used)
	}
	s.ends(ids)
}

// testDescription checks the backend's description of the cluster.
func testDescription(s *site) {
	d, ok := s.login.(gat.Describer)
	if !ok {
		s.Skip("the login does not implement gat.Describer")
	}
	info, err := d.Describe(s.ctx)
	if err != nil {
		s.Fatal(err)
	}
	s.Logf("%+v", info)
	if info.Scheduler == "" || (info.Version == "" && !s.Blocks) {
		s.Errorf("the scheduler is %q, version %q", info.Scheduler, info.Version)
	}
	for name, r := range s.Refused {
		if q := r.Request.Queue; q != "" && r.Request.Walltime > 0 && !slices.ContainsFunc(info.Queues, func(known gat.QueueState) bool {
			return known.Name == q && known.MaxWalltime > 0 && known.MaxWalltime < r.Request.Walltime
		}) {
			s.Errorf("Describe reports no time limit for the queue %s that explains why the job %q is rejected", q, name)
		}
	}
}
