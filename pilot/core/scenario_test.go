package core_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// TestScenarios runs testdata/*.txt. Lines that begin with "> " are commands. The lines after a command
// are the messages and effects that it causes. Messages arrive immediately and in order. A message to a
// node without a link creates the link.
func TestScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := play(t, string(text))
			if golden.Rewrite() {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != string(text) {
				t.Errorf("the output differs from %s; run with ZORILLA_REWRITE=1 and review the difference. Got:\n%s", file, got)
			}
		})
	}
}

type stage struct {
	t     *testing.T
	now   mono.Instant
	names []string
	nodes map[string]*core.Node
	peers map[string]wire.Peer
	links map[[2]string]bool
	cut   map[[2]string]bool
	lose  map[string]bool
	queue []queuedMessage

	remains map[string]string // by node, the files that its cleanup fails to remove
	out     strings.Builder
}

type queuedMessage struct {
	from, to string
	msg      wire.Message
}

func play(t *testing.T, text string) string {
	s := &stage{t: t, now: mono.At(time.Minute), nodes: map[string]*core.Node{}, peers: map[string]wire.Peer{},
		links: map[[2]string]bool{}, cut: map[[2]string]bool{}, lose: map[string]bool{}, remains: map[string]string{}}
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		switch {
		case strings.HasPrefix(line, "> "):
			s.out.WriteString(line + "\n")
			s.command(line[2:])
			s.settle()
		case line == "" || strings.HasPrefix(line, "#"):
			s.out.WriteString(line + "\n")
		}
	}
	return s.out.String()
}

func (s *stage) printf(format string, args ...any) { fmt.Fprintf(&s.out, "  "+format+"\n", args...) }

// pair returns the key of the link between two nodes.
func pair(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

func (s *stage) command(line string) {
	fields := strings.Fields(line)
	opt := map[string]string{}
	var args []string
	for _, w := range fields[1:] {
		if k, v, ok := strings.Cut(w, "="); ok {
			opt[k] = v
		} else {
			args = append(args, w)
		}
	}
	arg := func(i int) string {
		if i >= len(args) {
			return ""
		}
		return args[i]
	}
	n := s.nodes[arg(0)]
	if n == nil && !slices.Contains([]string{"node", "wait", "lose"}, fields[0]) {
		s.t.Fatalf("%q: no node %q", line, arg(0))
	}
	switch fields[0] {
	case "node": // NAME ROLE SITE [slots=] [idle=] [lease=] [alone=] [near=SITE] [public=yes] [job=] [part=] [left=]
		role, err := wire.ParseRole(arg(1))
		if err != nil {
			s.t.Fatal(err)
		}
		p := wire.Peer{ID: nodeID(arg(0)), Role: role, Site: arg(2), Name: arg(0)}
		slots := uint32(number(opt["slots"]))
		s.names = append(s.names, arg(0))
		s.peers[arg(0)] = p
		until := mono.Instant(0)
		if opt["left"] != "" {
			until = s.now.Add(span(opt["left"]))
		}
		s.nodes[arg(0)] = newNode(core.Config{Config: member.Config{Job: opt["job"], Part: uint32(number(opt["part"])), Near: strings.Fields(opt["near"]), PublicHub: opt["public"] != "", ID: p.ID, Role: role, Site: p.Site, Name: p.Name, Platform: cmp.Or(opt["platform"], "linux/amd64"), Offer: wire.Offer{Slots: slots, Cores: slots, Memory: int64(slots) << 30}, Lease: span(opt["lease"]), Alone: span(opt["alone"])}, Until: until, Idle: cmp.Or(span(opt["idle"]), core.Forever)}, s.now)
	case "link": // NAME NAME
		delete(s.cut, pair(arg(0), arg(1)))
		s.link(arg(0), arg(1))
	case "cut": // NAME NAME...: no link between the first and the others until "link"
		for _, other := range args[1:] {
			s.cut[pair(arg(0), other)] = true
			if s.links[pair(arg(0), other)] {
				delete(s.links, pair(arg(0), other))
				n.LinkDown(s.now, s.peers[other].ID)
				s.nodes[other].LinkDown(s.now, s.peers[arg(0)].ID)
			}
		}
	case "gone": // NAME OTHER
		n.Gone(s.now, s.peers[arg(1)].ID, wire.Reason{Code: wire.ReasonKilled})
	case "lose": // KIND...: drop messages of these kinds from now on
		clear(s.lose)
		for _, k := range args {
			s.lose[k] = true
		}
	case "wait": // DURATION
		s.wait(span(arg(0)))
	case "submit": // NAME JOB want= [min=] [retries=] [policy=] [lease=] [alone=] [cores=] [walltime=] [limit=] [files=yes] [once=yes]
		policy, err := job.ParseFailurePolicy(cmp.Or(opt["policy"], "replace"))
		if err != nil {
			s.t.Fatal(err)
		}
		spec := job.Spec{ID: jobID(arg(1)), Want: number(opt["want"]), Min: number(opt["min"]), Retries: number(opt["retries"]), OnFailure: policy,
			Lease: span(opt["lease"]), Alone: span(opt["alone"]), GangWait: span(opt["gangwait"]), Needs: wire.Requirements{Cores: uint32(number(opt["cores"])), Walltime: span(opt["walltime"])},
			Program: wire.Program{Argv: []string{"app"}, Walltime: span(opt["limit"])}}
		if opt["platform"] != "" {
			spec.Needs.Platforms = []string{opt["platform"]}
		}
		if opt["tasks"] != "" {
			spec.Program.Table = "tasks"
			spec.Sweep = &sweep.Spec{Tasks: number(opt["tasks"])}
		}
		if opt["queues"] != "" {
			spec.Managers = func(string) job.Terms { return job.Terms{Lease: time.Hour, Queue: true, Submits: true} }
		}
		if opt["once"] != "" {
			spec.Program.Once = new(wire.Once)
		}
		if opt["files"] != "" {
			spec.Program.Root = wire.Digest{1}
		}
		if err := n.Submit(s.now, spec); err != nil {
			s.printf("error: %v", err)
		}
	case "cancel": // NAME JOB [now]
		n.Cancel(s.now, jobID(arg(1)), job.Interrupted, arg(2) != "now")
	case "fetched": // NAME JOB [error=]
		n.Fetched(s.now, jobID(arg(1)), wire.Digest{1}, opt["error"])
	case "run": // NAME JOB RANK.ATTEMPT...
		for _, a := range args[2:] {
			n.Started(s.now, key(arg(1), a), 100, wire.Sandbox{})
		}
	case "exit": // NAME JOB RANK.ATTEMPT... [code=] [signal=] [reason=start-failed] [root=NUMBER] [whole=yes] [unfit=NUMBER]
		exit := wire.Exit{Reason: wire.ExitProgram, Code: int32(number(opt["code"])), Signal: uint8(number(opt["signal"]))}
		for r := wire.ExitProgram; r <= wire.ExitLimit; r++ {
			if opt["reason"] == r.String() {
				exit.Reason = r
			}
		}
		for _, a := range args[2:] {
			n.Exited(s.now, key(arg(1), a), wire.Result{
				Exit:         exit,
				Root:         wire.Digest{byte(number(opt["root"]))},
				FullWalltime: opt["whole"] != "",
				Unfit:        wire.Unfit(number(opt["unfit"])),
			})
		}
	case "collected": // NAME JOB RANK.ATTEMPT... [error=]
		for _, a := range args[2:] {
			n.Collected(s.now, wire.NodeID{}, key(arg(1), a).Bundle(), opt["error"])
		}
	case "stay": // NAME JOB RANK.ATTEMPT REASON
		n.NotStored(s.now, key(arg(1), arg(2)), arg(3), opt["gone"] != "")
	case "keep": // HUB PILOT JOB RANK.ATTEMPT [root=NUMBER] [saved=yes]: the hub has stored the results that the pilot handed over
		k := key(arg(2), arg(3))
		result := wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}, Root: wire.Digest{byte(number(opt["root"]))}}
		if opt["saved"] != "" {
			result.Exit.Reason = wire.ExitDrained
		}
		m := &wire.Handover{Job: k.Job, Epoch: 1, Primary: nodeID("L"), Lease: time.Minute, Bundle: wire.WorkerBundle(k.Bundle().Worker, result)}
		if _, err := n.Hold(s.now, s.peers[arg(1)].ID, m); err != nil {
			s.printf("error: %v", err)
		}
	case "ended": // NAME JOB BUNDLE TASK...
		n.TasksEnded(s.now, jobID(arg(1)), bundle(args[2:]))
	case "keeptasks": // HUB PILOT JOB BUNDLE TASK...: the hub has stored the bundle
		m := &wire.Handover{Job: jobID(arg(2)), Epoch: 1, Primary: nodeID("L"), Lease: 16 * time.Hour, Bundle: bundle(args[3:])}
		if _, err := n.Hold(s.now, s.peers[arg(1)].ID, m); err != nil {
			s.printf("error: %v", err)
		}
	case "gathered": // NAME JOB NODE BUNDLE [error=]
		n.Collected(s.now, nodeID(arg(2)), wire.BundleID{Job: jobID(arg(1)), Seq: uint64(number(arg(3)))}, opt["error"])
	case "drain": // NAME GRACE
		n.Drain(s.now, wire.Reason{Code: wire.ReasonWalltime}, span(arg(1)))
	case "pause": // NAME
		n.Pause(s.now, wire.ErrorReason("owner"))
	case "resume": // NAME
		n.Resume(s.now)
	case "evict": // NAME JOB
		n.Evict(s.now, jobID(arg(1)), wire.ErrorReason("limit"))
	case "returned": // NAME JOB BUNDLE TASK...: the tasks were stopped or recalled
		b := bundle(args[2:])
		b.Root = wire.Digest{}
		for i := range b.Ended {
			b.Ended[i].Exit = wire.Exit{Reason: wire.ExitDrained}
		}
		n.TasksEnded(s.now, jobID(arg(1)), b)
	case "drainby": // NAME GRACE UNTIL
		n.DrainBy(s.now, wire.Reason{Code: wire.ReasonWalltime}, span(arg(1)), span(arg(2)))
	case "terminate": // NAME: SIGTERM in a batch job
		n.DrainBy(s.now, wire.Reason{Code: wire.ReasonSignal}, 15*time.Second, 25*time.Second)
		n.Terminate(s.now)
	case "handed": // NAME JOB RANK.ATTEMPT
		n.Handed(s.now, key(arg(1), arg(2)).Bundle())
	case "handedtasks": // NAME JOB BUNDLE
		n.Handed(s.now, wire.BundleID{Job: jobID(arg(1)), Seq: uint64(number(arg(2)))})
	case "expect": // NAME SITE WITHIN
		n.Expect(s.now, arg(1), span(arg(2)))
	case "remains": // NAME TEXT: the node's cleanup will fail to remove TEXT
		s.remains[arg(0)] = arg(1)
	case "abandon": // NAME
		n.Abandon(s.now, wire.Reason{Code: wire.ReasonLauncherGone})
	case "retire": // NAME [SITE]
		n.Retire(s.now, arg(1), wire.Reason{Code: wire.ReasonRunOver})
	case "stats": // NAME
		st := n.Stats(s.now)
		s.printf("%s: free %d offered %d held %d committed %d, workers %d, jobs %d, leads %d", arg(0), st.Free, st.Offered, st.Held, st.Committed, st.Workers, st.Jobs, st.Leads)
	default:
		s.t.Fatalf("unknown command %q", line)
	}
}

func nodeID(name string) (id wire.NodeID) { copy(id[:], name); return id }
func jobID(name string) (id wire.JobID)   { copy(id[:], name); return id }

func nodeName(id wire.NodeID) string { return strings.TrimRight(string(id[:]), "\x00") }
func jobName(id wire.JobID) string   { return strings.TrimRight(string(id[:]), "\x00") }

func number(s string) int {
	n, _ := strconv.Atoi(s)
	return n
}

func span(s string) time.Duration {
	d, _ := time.ParseDuration(s)
	return d
}

func key(id, attempt string) wire.Key {
	r, a, _ := strings.Cut(attempt, ".")
	return wire.Key{Job: jobID(id), Rank: uint32(number(r)), Attempt: uint32(number(a))}
}

func (s *stage) link(a, b string) {
	s.links[pair(a, b)] = true
	s.nodes[a].LinkUp(s.now, s.peers[b])
	s.nodes[b].LinkUp(s.now, s.peers[a])
}

// wait advances time by d, and ticks each node when it is due.
func (s *stage) wait(d time.Duration) {
	end := s.now.Add(d)
	for {
		next := end
		due := ""
		for _, name := range s.names {
			if n := s.nodes[name]; n != nil && n.Next() < next {
				next = n.Next()
				due = name
			}
		}
		s.now = next
		if due == "" {
			return
		}
		s.nodes[due].Tick(s.now)
		s.settle()
	}
}

// settle applies effects and delivers messages until there are none left.
func (s *stage) settle() {
	for {
		for _, name := range s.names {
			if n := s.nodes[name]; n != nil {
				s.apply(name, n.Ready())
			}
		}
		if len(s.queue) == 0 {
			return
		}
		l := s.queue[0]
		s.queue = s.queue[1:]
		if s.nodes[l.to] == nil || s.nodes[l.from] == nil || s.cut[pair(l.from, l.to)] {
			continue
		}
		if !s.links[pair(l.from, l.to)] {
			s.links[pair(l.from, l.to)] = true
			s.nodes[l.from].LinkRouted(s.now, s.peers[l.to])
			s.nodes[l.to].LinkRouted(s.now, s.peers[l.from])
		}
		s.nodes[l.to].Receive(s.now, s.peers[l.from].ID, l.msg)
	}
}

func (s *stage) apply(name string, fx core.Effects) {
	for _, x := range fx.Sends {
		to := nodeName(x.To)
		kind := strings.TrimPrefix(fmt.Sprintf("%T", x.Msg), "*wire.")
		text := describe(x.Msg)
		if text != "" {
			lost := ""
			if s.lose[kind] {
				lost = " (lost)"
			}
			s.printf("%s>%s %s %s%s", name, to, kind, text, lost)
		}
		if !s.lose[kind] {
			b, err := wire.Decode(wire.Encode(x.Msg))
			if err != nil {
				s.t.Fatal(err)
			}
			s.queue = append(s.queue, queuedMessage{name, to, b})
		}
	}
	for _, f := range fx.Fetches {
		s.printf("%s: fetch files of %s", name, jobName(f.Job))
	}
	for _, x := range fx.Starts {
		from := ""
		if !x.From.Root.IsZero() {
			from = fmt.Sprintf(", resuming from %d", x.From.Root[0])
		}
		s.printf("%s: start %s on slots %v%s", name, keyName(x.Key), x.Slots, from)
	}
	for _, x := range fx.Kills {
		save := ""
		if x.Save {
			save = ", save its files"
		}
		s.printf("%s: kill %s within %v: %s%s", name, keyName(x.Key), x.Grace, x.Reason, save)
	}
	for _, x := range fx.Collects {
		what := "collect"
		if x.Save {
			what = "save"
		}
		tasks := ""
		if !x.ID().IsWorker() {
			tasks = fmt.Sprintf(": tasks %v", indices(x.Bundle.Ended))
		}
		s.printf("%s: %s %s from %s%s", name, what, bundleName(x.ID()), nodeName(x.Node), tasks)
	}
	for _, x := range fx.Discards {
		s.printf("%s: discard %s", name, bundleName(x))
	}
	for _, x := range fx.TaskBatches {
		s.printf("%s: batch of %s: %v, recall=%v", name, jobName(x.Job), x.Batch.Ranges, x.Batch.Recall)
	}
	for _, x := range fx.Handovers {
		s.printf("%s: hand %s over to %s", name, bundleName(x.Msg.Bundle.ID(x.Msg.Job)), nodeName(x.Hub))
	}
	for _, x := range fx.DroppedJobs {
		s.printf("%s: drop files of %s", name, jobName(x))
	}
	for _, e := range fx.Events {
		switch e := e.(type) {
		case core.WorkerChanged:
			why := ""
			if !e.Reason.IsZero() {
				why = ": " + e.Reason.String()
			}
			s.printf("%s! %s %v on %s%s", name, keyName(e.Key), e.Change, nodeName(e.Peer.ID), why)
		case core.TasksDone:
			s.printf("%s! tasks %v of %s done", name, indices(e.Bundle.Ended), jobName(e.Job))
		case core.TasksRequeued:
			s.printf("%s! tasks %v of %s run again: %s", name, indices(e.Ended), jobName(e.Job), e.Reason)
		case core.JobEnded:
			s.printf("%s! job %s ended %v, exit %d %s", name, jobName(e.Job), e.Outcome, e.Exit, e.Reason)
		case core.GangDispersed:
			s.printf("%s! gang of %s dispersed: %d held, %d missing after %v, again in %v", name, jobName(e.Job), e.Held, e.Missing, e.Waited, e.Pause)
		case core.WorkersLinger:
			s.printf("%s! %d workers of %s linger", name, e.Count, jobName(e.Job))
		case core.PilotExcluded:
			s.printf("%s! pilot %s excluded", name, nodeName(e.Peer.ID))
		case core.Remains:
			s.printf("%s! %s left files in %s: %s", name, nodeName(e.Peer.ID), e.Dir, e.What)
		case core.PeersDown:
			for _, p := range e.Peers {
				s.printf("%s! peer %s down: %s", name, nodeName(p.ID), e.Reason)
			}
		}
	}
	if fx.Clean {
		s.nodes[name].Cleaned(s.now, "/tmp/s", s.remains[name])
		s.apply(name, s.nodes[name].Ready())
		return
	}
	if fx.Leave != nil {
		s.printf("%s: leave: %s", name, fx.Leave.Reason)
		for _, l := range s.queue {
			if l.from == name && s.nodes[l.to] != nil && s.links[pair(l.from, l.to)] {
				s.nodes[l.to].Receive(s.now, s.peers[name].ID, l.msg)
			}
		}
		s.nodes[name] = nil
		for _, other := range s.names {
			if s.links[pair(name, other)] {
				delete(s.links, pair(name, other))
				if s.nodes[other] != nil {
					s.nodes[other].LinkDown(s.now, s.peers[name].ID)
				}
			}
		}
	}
}

func bundleName(id wire.BundleID) string {
	if id.IsWorker() {
		return keyName(id.Key())
	}
	return fmt.Sprintf("bundle %d of %s", id.Seq, jobName(id.Job))
}

func keyName(k wire.Key) string { return fmt.Sprintf("%s/%d.%d", jobName(k.Job), k.Rank, k.Attempt) }

// describe returns the text that a scenario shows for a message. It returns "" for routine messages, which
// are not shown.
func describe(m wire.Message) string {
	attempts := func(list []wire.Attempt) string {
		var s []string
		for _, a := range list {
			s = append(s, fmt.Sprintf("%d.%d", a.Rank, a.Attempt))
		}
		return strings.Join(s, " ")
	}
	switch m := m.(type) {
	case *wire.Advert:
		text := fmt.Sprintf("%s seq %d open %d", jobName(m.Job), m.Seq, m.Open)
		for _, a := range m.To {
			text += fmt.Sprintf(" to %s:%d", nodeName(a.Node), a.Workers)
		}
		return text
	case *wire.Claim:
		return fmt.Sprintf("%s #%d for %d", jobName(m.Job), m.Seq, m.Workers)
	case *wire.Hold:
		return fmt.Sprintf("%s #%d for %d", jobName(m.Job), m.Seq, m.Workers)
	case *wire.Grant:
		return fmt.Sprintf("%s #%d: %s", jobName(m.Job), m.Seq, attempts(m.Workers))
	case *wire.Refuse:
		return fmt.Sprintf("%s #%d", jobName(m.Job), m.Seq)
	case *wire.Release:
		return fmt.Sprintf("%s #%d all=%v: %s", jobName(m.Job), m.Seq, m.All, m.Reason)
	case *wire.Report:
		var s []string
		for _, w := range m.Workers {
			s = append(s, fmt.Sprintf("%d.%d %v", w.Attempt.Rank, w.Attempt.Attempt, w.State))
		}
		return fmt.Sprintf("%s: %s", jobName(m.Job), strings.Join(s, ", "))
	case *wire.Stop:
		return fmt.Sprintf("%s: %s keep=%v", jobName(m.Job), attempts(m.Workers), m.Keep)
	case *wire.Borrow:
		if m.Want > 0 || len(m.Borrowed) > 0 {
			return fmt.Sprintf("%s: has %v, open %v, wants %d", jobName(m.Job), m.Borrowed.Ranges(), m.Open.Ranges(), m.Want)
		}
	case *wire.Lend:
		if len(m.Tasks) > 0 {
			return fmt.Sprintf("%s: %v", jobName(m.Job), m.Tasks.Ranges())
		}
	case *wire.Closed:
		return jobName(m.Job)
	case *wire.Leave:
		return m.Reason.String()
	case *wire.Retire:
		return m.Reason.String()
	case *wire.Remains:
		return m.Detail
	}
	return ""
}
