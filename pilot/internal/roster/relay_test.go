package roster

import (
	"bytes"
	"context"
	"net/netip"
	"reflect"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/memnet"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

var testJob = wire.JobID{1}

// A world is a job with one worker on each pilot of one site. All pilots are connected to the primary.
type world struct {
	t         *testing.T
	network   *memnet.Network
	authority *ca.Authority
	address   netip.Addr // of the newest node
	listener  netip.AddrPort
	primary   *testNode
	pilots    []*testNode // by rank
}

type testNode struct {
	Node
	host   *memnet.Host
	ep     *transport.Endpoint
	served atomic.Int32 // number of streams that other nodes have opened
	// misbehave replaces [Node.Serve] if it is set.
	misbehave func(context.Context, *source, *transport.Stream)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// inWorld runs f in a synctest bubble. Yamux caches timers in a global pool, which two garbage collections
// empty, so that no timer is used outside its bubble.
func inWorld(t *testing.T, pilots int, f func(*testing.T, *world)) {
	defer runtime.GC()
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, network: memnet.New(time.Millisecond), address: netip.MustParseAddr("198.51.100.0")}
		w.authority = must(ca.NewAuthority(wire.SessionIDOf([5]byte{1}), 0))
		w.primary = w.newNode(wire.RoleLauncher, "local")
		w.listener = netip.AddrPortFrom(w.address, 4000)
		go w.primary.ep.Serve(t.Context(), must(w.primary.host.Listen(w.listener.Port())), transport.TCP)
		for range pilots {
			w.pilots = append(w.pilots, w.newPilot("das"))
		}
		f(t, w)
	})
}

func (w *world) newNode(role wire.Role, site string) *testNode {
	w.address = w.address.Next()
	n := &testNode{Node: Node{Host: w.address.String(), Private: true}, host: w.network.Host(w.address, memnet.Rules{})}
	serve := func(ctx context.Context, s *transport.Stream, h *hello) {
		n.served.Add(1)
		if n.misbehave != nil {
			n.misbehave(ctx, n.Job(testJob).currentSource(), s)
		} else {
			n.Serve(ctx, s, h)
		}
	}
	n.ep = must(transport.New(transport.Config{
		Identity:     must(w.authority.Identity(role, site)),
		Network:      n.host,
		CountTraffic: true,
		Handlers:     map[wire.StreamKind]transport.Handler{wire.StreamRoster: transport.HandleStream(serve)},
	}))
	go func() {
		for range n.ep.Events() {
		}
	}()
	w.t.Cleanup(func() {
		n.ep.Close()
		n.Wait()
	})
	return n
}

func (w *world) newPilot(site string) *testNode {
	ctx := w.t.Context()
	n := w.newNode(wire.RolePilot, site)
	must(n.ep.Connect(ctx, must(n.host.Dial(ctx, 0, w.listener)), transport.TCP, transport.Options{}))
	n.ep.SetDefaultRoute(w.primary.ep.ID())
	return n
}

func (w *world) notify(rank int, e core.WorkerChanged) {
	e.Key = wire.Key{Job: testJob, Rank: uint32(rank), Attempt: 1}
	w.primary.Apply(w.t.Context(), w.primary.ep, &core.Effects{Events: []core.Event{e}})
}

func (w *world) grant(rank int, p *testNode, site string) {
	placement := job.Placement{Network: wire.NetworkHost, Size: len(w.pilots)}
	w.notify(rank, core.WorkerChanged{Change: job.Granted, Peer: wire.Peer{ID: p.ep.ID(), Site: site}, Placement: placement})
}

// start starts the job. The pilots connect in the order of their ranks, so the first is a relay.
func (w *world) start() {
	for rank, p := range w.pilots {
		w.grant(rank, p, "das")
	}
	for _, p := range w.pilots {
		p.Apply(w.t.Context(), p.ep, &core.Effects{Work: job.Work{RosterWatches: []job.RosterWatch{{Job: testJob, Primary: w.primary.ep.ID()}}}})
		<-time.After(time.Millisecond)
	}
}

// wantTable checks that the pilots have the primary's table after the given time.
func (w *world) wantTable(after time.Duration, pilots []*testNode) {
	w.t.Helper()
	<-time.After(after)
	want, _ := w.primary.Job(testJob).Table()
	for _, p := range pilots {
		if got, _ := p.Job(testJob).Table(); !slices.Equal(membersOf(got), membersOf(want)) || !got.Complete() {
			w.t.Fatalf("after %v, the table of %s differs from the primary's", after, p.Host)
		}
	}
}

func TestPrimaryTrafficIsLinear(t *testing.T) {
	perPilot := func(pilots int) (sent int64) {
		inWorld(t, pilots, func(_ *testing.T, w *world) {
			w.start()
			w.wantTable(time.Second, w.pilots)
			for _, traffic := range w.primary.ep.Traffic() {
				sent -= traffic.Sent
			}
			for rank := range pilots {
				w.notify(rank, core.WorkerChanged{Change: job.Exited})
			}
			w.wantTable(time.Second, w.pilots)
			for _, traffic := range w.primary.ep.Traffic() {
				sent += traffic.Sent
			}
		})
		return sent / int64(pilots)
	}
	small := perPilot(20)
	large := perPilot(80) // 80 pilots need two levels of relays
	if small == 0 || large > small*3/2 {
		t.Errorf("the primary sent %d bytes for each of 20 pilots, and %d for each of 80", small, large)
	}
}

func TestFaultyRelay(t *testing.T) {
	for name, misbehave := range map[string]func(context.Context, *source, *transport.Stream){
		"refuses": func(_ context.Context, _ *source, s *transport.Stream) { s.Reset() },
		"hangs":   func(ctx context.Context, _ *source, _ *transport.Stream) { <-ctx.Done() },
		"withholds later tables": func(ctx context.Context, j *source, s *transport.Stream) {
			writeTable(recipient{Writer: s}, new(Table), must(j.Wait(ctx, (*Table).Complete)))
			<-ctx.Done()
		},
		"forges a table": func(ctx context.Context, j *source, s *transport.Stream) {
			genuine := must(j.Wait(ctx, (*Table).Complete))
			members := membersOf(genuine)
			members[1].Pilot = members[0].Pilot
			forged := NewTable(genuine.Network, members)
			forged.version = genuine.version
			forged.signature = genuine.signature
			writeTable(recipient{Writer: s}, new(Table), forged)
			<-ctx.Done()
		},
		"replays a table": func(ctx context.Context, j *source, s *transport.Stream) {
			old := must(j.Wait(ctx, (*Table).Complete))
			writeTable(recipient{Writer: s}, new(Table), old)
			next := must(j.Wait(ctx, func(t *Table) bool { return t.Member(1).State == Lost }))
			writeTable(recipient{Writer: s}, old, next)
			<-time.After(2 * referralInterval)
			writeTable(recipient{Writer: s}, next, old)
			<-ctx.Done()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, fanout+2, func(t *testing.T, w *world) {
				w.pilots[0].misbehave = misbehave
				w.start()
				w.wantTable(firstTableTimeout+time.Second, w.pilots)
				w.notify(1, core.WorkerChanged{Change: job.Lost})
				w.wantTable(lateTimeout, w.pilots)
				if n := w.pilots[0].served.Load(); n != 2 {
					t.Errorf("the relay got %d streams, want 2", n)
				}
			})
		})
	}
}

// The pilots below a dead relay must learn of its death without waiting for a timeout.
func TestLostRelayIsReplaced(t *testing.T) {
	inWorld(t, fanout+2, func(_ *testing.T, w *world) {
		w.pilots[0].misbehave = func(ctx context.Context, j *source, s *transport.Stream) {
			writeTable(recipient{Writer: s}, new(Table), must(j.Wait(ctx, (*Table).Complete)))
			<-ctx.Done()
		}
		w.start()
		w.wantTable(time.Minute, w.pilots)
		w.notify(0, core.WorkerChanged{Change: job.Lost})
		w.wantTable(500*time.Millisecond, w.pilots[1:])
	})
}

func TestRelayServesOnlyItsSiteAndJob(t *testing.T) {
	inWorld(t, 3, func(t *testing.T, w *world) {
		w.start()
		w.wantTable(time.Second, w.pilots)
		foreign := w.newPilot("lab")
		w.grant(2, foreign, "lab")
		for _, c := range []struct {
			name   string
			caller *testNode
			want   bool
		}{
			{"a pilot of the job", w.pilots[1], true},
			{"a pilot without a grant", w.newPilot("das"), false},
			{"a pilot of another site", foreign, false},
		} {
			s := must(transport.Send(t.Context(), c.caller.ep, w.pilots[0].ep.ID(), wire.StreamRoster, &hello{Job: testJob}))
			if table, _ := readTable(s, s, new(Table), wire.MaxRanks); (table != nil) != c.want {
				t.Errorf("%s: got a table = %v, want %v", c.name, table != nil, c.want)
			}
			s.Reset()
		}
	})
}

// A relay could change a field that the digest omits.
func TestDigestCoversAllFieldsOfPilot(t *testing.T) {
	digest := func(p *Pilot) []byte { return NewTable("", []Member{{Pilot: *p}}).digest() }
	for field := range reflect.TypeFor[Pilot]().Fields() {
		p := new(Pilot)
		switch v := reflect.ValueOf(p).Elem().FieldByIndex(field.Index); v.Kind() {
		case reflect.String:
			v.SetString("x")
		case reflect.Array:
			v.Index(0).SetUint(1)
		default:
			v.SetUint(1)
		}
		if bytes.Equal(digest(p), digest(new(Pilot))) {
			t.Errorf("the digest omits %s", field.Name)
		}
	}
}

func TestDigestCoversAllFieldsOfSummary(t *testing.T) {
	for field := range reflect.TypeFor[summary]().Fields() {
		if !field.IsExported() {
			continue
		}
		var s summary
		switch v := reflect.ValueOf(&s).Elem().FieldByIndex(field.Index); v.Kind() {
		case reflect.String:
			v.SetString("x")
		case reflect.Bool:
			v.SetBool(true)
		default:
			v.SetInt(1)
		}
		if receivedPage(s, nil, nil).digest == receivedPage(summary{}, nil, nil).digest {
			t.Errorf("the digest omits %s", field.Name)
		}
	}
}

func TestPrimaryServesOnlyPilotsOfTheJob(t *testing.T) {
	inWorld(t, 1, func(t *testing.T, w *world) {
		w.start()
		for caller, want := range map[*testNode]bool{w.pilots[0]: true, w.newPilot("das"): false} {
			request := &hello{Job: testJob, Address: caller.Host, Direct: true}
			s := must(transport.Send(t.Context(), caller.ep, w.primary.ep.ID(), wire.StreamRoster, request))
			if table, _ := readTable(s, s, new(Table), wire.MaxRanks); (table != nil) != want {
				t.Errorf("pilot with a grant = %v, but got a table = %v", want, table != nil)
			}
			s.Reset()
		}
	})
}
