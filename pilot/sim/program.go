package sim

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
)

// Site is a site of a [Session]. Unless it is Managed, its firewall blocks everything except the launcher's
// login.
type Site struct {
	Name          string
	Pilots, Slots int           // number of pilots, and slots per pilot
	RTT           time.Duration // round-trip time from the launcher

	// Managed means that the site's hub reaches the hubs of the other managed sites, and may continue the
	// job while the launcher sleeps.
	Managed bool
}

// A Session runs one simulated job whose workers execute a program supplied by the caller. The program can
// use the job's membership service and send messages to the other workers.
type Session struct {
	w     *world
	sites []Site
	start func(*Process)

	events  []wire.MembershipEvent // membership events in the order in which any pilot first received them; all pilots must get the same
	pilots  map[*node]*membershipPilot
	answers []func(wire.MembershipAnswer) // callbacks for the answers to membership requests, indexed by the request's Ticket
}

type membershipPilot struct {
	have      int
	processes []*Process
}

// A Process is a worker of a [Session]. Its callbacks are not called after it has ended.
type Process struct {
	Member wire.Attempt
	Site   string
	// OnEvents, once it is set, receives all membership events of the job in order. The argument first is
	// the sequence number of events[0].
	OnEvents func(first int, events []wire.MembershipEvent)

	s         *Session
	node      *node
	process   *process
	received  int
	connected map[*Process]bool
}

const (
	sessionLAN = 200 * time.Microsecond
	// sessionStart is the time allowed for the nodes to boot and compute their network coordinates.
	sessionStart = 15 * time.Second
	// setupTrips is the number of round trips needed for a new connection between workers: stream, TLS,
	// connect.
	setupTrips = 3
)

// NewSession starts a launcher, and a hub and pilots at each site. Log may be nil.
func NewSession(seed uint64, sites []Site, log func(mono.Instant, string)) (*Session, error) {
	cfg := worldConfig{Seed: seed, Layout: closedLayout(sites), Skew: true, Lease: nodeLease, Log: log}
	for i, s := range sites {
		if s.Managed {
			cfg.Layout.Sites[i].Reach = outbound
			// Spare pilots stay for the lease, as long as they do for users.
			cfg.Lease = job.DefaultLease
			cfg.Alone = nightLease
		}
	}
	if err := cfg.Layout.validate(); err != nil {
		return nil, err
	}

	w := newWorld(cfg)
	w.session = &Session{w: w, sites: sites, pilots: make(map[*node]*membershipPilot)}
	w.build(5 * time.Second)
	w.watch()
	w.k.Run(mono.At(sessionStart))
	return w.session, nil
}

// closedLayout returns the layout of sites that reach each other only through the launcher.
func closedLayout(sites []Site) layout {
	var l layout
	for _, s := range sites {
		l.Sites = append(l.Sites, site{Name: s.Name, Hubs: 1, Reach: closed, Behind: -1, LAN: sessionLAN,
			Groups: []group{{Count: s.Pilots, Offer: offer(uint32(s.Slots)), Reach: closed}}})
		var row []time.Duration
		for _, other := range sites {
			row = append(row, s.RTT+other.RTT)
		}
		l.LauncherRTT = append(l.LauncherRTT, s.RTT)
		l.WAN = append(l.WAN, row)
	}
	return l
}

// Run runs the job for at most limit, and then ends the session. It calls start for each worker process
// that starts.
func (s *Session) Run(workers int, limit time.Duration, start func(*Process)) Result {
	w := s.w
	s.start = start
	spec := job.Spec{ID: w.jobID(), Want: workers, Lease: nodeLease,
		Program: wire.Program{Argv: []string{"app"}, Root: wire.Digest{1}}}
	if slices.ContainsFunc(s.sites, func(site Site) bool { return site.Managed }) {
		spec.Lease = job.DefaultLease
		spec.Alone = nightLease
		spec.Managers = s.terms
	}

	j := w.submit(spec, 0)
	for end := w.k.Now().Add(limit); w.k.Now() < end && !j.ended && len(w.violations) == 0; {
		w.k.Run(w.k.Now().Add(time.Second))
	}
	w.checkEnded()
	picture := w.picture()
	w.finish()
	result := w.result()
	result.Overlay = picture
	return result
}

func (s *Session) terms(name string) job.Terms {
	if slices.ContainsFunc(s.sites, func(site Site) bool { return site.Name == name && site.Managed }) {
		return job.Terms{Lease: nightLease, Shared: true}
	}
	return job.Terms{}
}

// Sleep suspends the launcher for the duration d.
func (s *Session) Sleep(d time.Duration) { s.w.sleep(d) }

// Now returns the virtual time.
func (s *Session) Now() mono.Instant { return s.w.k.Now() }

// After calls do after d of virtual time.
func (s *Session) After(d time.Duration, do func()) { s.w.k.After(d, do) }

// Kill powers off the machines of a site's pilots. No other node is notified.
func (s *Session) Kill(site string) {
	for _, n := range s.w.pilots() {
		if n.spot.site.name == site {
			s.w.crash(n, true)
		}
	}
}

// Cut blocks all traffic into and out of a site for the duration d.
func (s *Session) Cut(site string, d time.Duration) { s.w.cutSite(s.w.siteNamed(site), d) }

func (s *Session) begin(n *node, p *process) {
	if s.pilots[n] == nil {
		s.pilots[n] = new(membershipPilot)
	}
	x := &Process{Member: wire.Attempt{Rank: p.key.Rank, Attempt: p.key.Attempt}, Site: n.spot.site.name,
		s: s, node: n, process: p, connected: make(map[*Process]bool)}
	s.pilots[n].processes = append(s.pilots[n].processes, x)
	s.start(x)
}

// deliver checks that a pilot received the same events as all other pilots, and delivers them to its workers.
func (s *Session) deliver(n *node, news membership.News) {
	at := s.pilots[n]
	known := min(len(news.Events), len(s.events)-at.have)
	same := func(a, b wire.MembershipEvent) bool {
		return a.Kind == b.Kind && a.Member == b.Member && a.Name == b.Name
	}

	if !slices.EqualFunc(news.Events[:known], s.events[at.have:at.have+known], same) {
		s.w.violate("after event %d, %s received different events than the rest of the pool", at.have, n.spot.name())
	}
	s.events = append(s.events, news.Events[known:]...)
	at.have += len(news.Events)

	s.After(0, func() {
		for _, a := range news.Answers {
			s.answers[a.Ticket](a.MembershipAnswer)
		}
		for _, p := range at.processes {
			if from := p.received; p.Alive() && p.OnEvents != nil && from < at.have {
				p.received = at.have
				p.OnEvents(from+1, s.events[from:at.have])
			}
		}
	})
}

// Alive reports whether the process is running.
func (p *Process) Alive() bool { return p.node.alive && !p.process.ended }

// After calls do after d of virtual time, if the process is still running.
func (p *Process) After(d time.Duration, do func()) {
	p.s.After(d, func() {
		if p.Alive() {
			do()
		}
	})
}

// Ask submits a membership event, such as a join, to the job's membership service. If answered is not nil,
// it is called with the answer.
func (p *Process) Ask(e wire.MembershipEvent, answered func(wire.MembershipAnswer)) {
	s := p.s
	e.Member = p.Member
	q := membership.Request{Ticket: uint64(len(s.answers)), Event: e}
	s.answers = append(s.answers, func(a wire.MembershipAnswer) {
		if answered != nil && p.Alive() {
			answered(a)
		}
	})
	s.w.input(p.node, func(n *node) { n.core.AskMembership(s.w.local(n), p.process.key.Job, q) })
}

// Send calls arrive in the process to, after the delay of the overlay's route to that process. If there is
// no route, arrive is never called.
func (p *Process) Send(to *Process, arrive func()) {
	delay := sessionLAN
	a := p.node.spot.site
	b := to.node.spot.site
	if a != b {
		_, between := p.s.w.findRoute(a.hubs[0].node, b.hubs[0].node)
		if between == 0 {
			return
		}
		delay += between
	}
	if !p.connected[to] {
		p.connected[to] = true
		to.connected[p] = true
		delay += 2 * setupTrips * delay
	}
	to.After(delay, arrive)
}

// Exit ends the process with a status.
func (p *Process) Exit(status int32) {
	p.s.w.end(p.node, p.process, wire.Exit{Reason: wire.ExitProgram, Code: status})
}
