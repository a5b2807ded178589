package queue_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// fourEach are the terms of two ordinary pilots with four workers each.
var fourEach = queue.Terms{Workers: 8, Each: 4, Cores: 1, UsesAllCores: true, Small: true}

func beginWith(t *testing.T, terms queue.Terms) *trial {
	x := begin(t, queue.Limits{Cores: terms.Each * terms.Cores})
	x.Sizes.Set(terms)
	return x
}

// beginWaiting returns a queue whose two ordinary pilots the scheduler has listed as waiting.
func beginWaiting(t *testing.T) (x *trial, large []gat.JobID) {
	x = beginWith(t, fourEach)
	large = x.submit(2)
	x.setStatus(gat.Queued, "Resources", large...)
	return x, large
}

// submitSmall is like submit for small pilots.
func (x *trial) submitSmall(n int) (ids []gat.JobID) {
	x.Helper()
	x.want(queue.Actions{Submit: n, Small: true})
	for range n {
		x.ids++
		ids = append(ids, gat.JobID(fmt.Sprint(x.ids)))
	}
	x.Submitted(x.now, ids, 1)
	x.Sizes.MarkSmall(ids)
	x.want(queue.Actions{})
	return ids
}

// connect connects a pilot for each job, one second after the other.
func (x *trial) connect(cores int, ids ...gat.JobID) {
	for _, id := range ids {
		x.pass(time.Second).Up(x.now, id, nodeOf(id), cores)
	}
}

func nodeOf(id gat.JobID) (n wire.NodeID) {
	copy(n[:], id)
	return n
}

// wantSpared checks the jobs whose pilots are to leave while tasks are waiting.
func (x *trial) wantSpared(ids ...gat.JobID) {
	x.Helper()
	var want []wire.NodeID
	for _, id := range ids {
		want = append(want, nodeOf(id))
	}
	if got := x.Release(false); !slices.Equal(got, want) {
		x.Errorf("the pilots %v are spared, want those of the jobs %v", got, ids)
	}
}

func (x *trial) listAtJobLimit(ids ...gat.JobID) {
	for _, id := range ids {
		x.UpdateStatus(x.now, gat.JobStatus{ID: id, State: gat.Queued, AtJobLimit: true})
	}
}

func newestFirst(ids ...[]gat.JobID) []gat.JobID {
	var list []gat.JobID
	for _, part := range ids {
		start := len(list)
		list = append(list, part...)
		slices.Reverse(list[start:])
	}
	return list
}

func TestSmallPilotsNeedTheSchedulersAnswer(t *testing.T) {
	x := beginWith(t, fourEach)
	large := x.submit(2)
	x.UpdateStatus(x.now, gat.JobStatus{ID: large[0], State: gat.Queued, Assumed: true})
	x.pass(time.Hour).want(queue.Actions{})

	x.listAtJobLimit(large...)
	x.want(queue.Actions{})
	if !x.Sizes.AtJobLimit() {
		t.Error("the queue does not report the limit on jobs")
	}

	x.setStatus(gat.Queued, "Resources", large[0])
	x.submitSmall(8)
}

func TestStartingPilotsNeedNoSmallOnes(t *testing.T) {
	x, large := beginWaiting(t)
	x.setStatus(gat.Running, "", large[0])
	x.submitSmall(4)
}

func TestCancellationsAreBatched(t *testing.T) {
	terms := fourEach
	terms.Pause = 6 * time.Second
	x := beginWith(t, terms)
	large := x.submit(2)
	x.setStatus(gat.Queued, "Resources", large...)
	small := x.submitSmall(8)

	x.connect(4, large[0])
	x.want(queue.Actions{Cancel: newestFirst(small[4:])})
	x.connect(4, large[1])
	x.want(queue.Actions{})
	x.pass(2 * time.Second).want(queue.Actions{Cancel: newestFirst(small[:4])})
}

func TestPilotsThatStartCancelBothSizes(t *testing.T) {
	x, large := beginWaiting(t)
	small := x.submitSmall(8)

	x.connect(1, small[:4]...)
	x.want(queue.Actions{Cancel: large[1:]})
	x.connect(4, large[0])
	x.want(queue.Actions{Cancel: newestFirst(small[4:])})
	x.wantSpared()
	if got := x.Release(true); len(got) != 5 || !x.Released(nodeOf(large[0])) {
		t.Errorf("without waiting work, the pilots %v are released, want all five", got)
	}
}

func TestSurplusPilotsAreSpared(t *testing.T) {
	x, large := beginWaiting(t)
	small := x.submitSmall(8)
	x.connect(1, small[:6]...)
	x.connect(4, large...)
	x.next()
	x.wantSpared(large[1], small[4], small[5])

	x.Down(x.now, nodeOf(large[1]), queue.Unneeded)
	x.want(queue.Actions{})
}

// A site may grant a whole node to a pilot that has asked for one core.
func TestPilotCountsWithItsRealCores(t *testing.T) {
	for _, usesAllCores := range []bool{true, false} {
		t.Run(fmt.Sprint(usesAllCores), func(t *testing.T) {
			x := beginWith(t, queue.Terms{Workers: 6, Each: 1, Cores: 1, UsesAllCores: usesAllCores})
			ids := x.submit(6)
			x.connect(4, ids[0])

			var want queue.Actions
			if usesAllCores {
				want.Cancel = newestFirst(ids[3:])
			}
			x.want(want)
			if got := x.Spent(x.now.Add(time.Minute)); got != 4*time.Minute {
				t.Errorf("the pilot is charged %v for a minute, want the time of all its cores", got)
			}
		})
	}
}

func TestRefusedSmallPilotsDoNotFailTheSite(t *testing.T) {
	x, _ := beginWaiting(t)
	small := x.submitSmall(8)
	x.Sizes.RefuseSmall(x.now, nil, true)
	x.want(queue.Actions{Cancel: newestFirst(small)})
	x.pass(time.Hour).want(queue.Actions{})
	if x.Err() != nil || x.Outlook() == queue.Blocked {
		t.Errorf("the error is %v, and the outlook is %v; want a site that works", x.Err(), x.Outlook())
	}
}

func TestPostponedSmallPilotsWait(t *testing.T) {
	x, _ := beginWaiting(t)
	x.want(queue.Actions{Submit: 8, Small: true})
	x.Submitted(x.now, nil, 1)
	x.Postpone(x.now)
	x.want(queue.Actions{})
	x.pass(time.Minute).submitSmall(8)
}

func TestSizeThatStartedLastGoesFirst(t *testing.T) {
	x, large := beginWaiting(t)
	small := x.submitSmall(8)
	x.connect(1, small...)
	x.want(queue.Actions{Cancel: newestFirst(large)})

	x.Down(x.now, nodeOf(small[0]), queue.Unneeded)
	successor := x.submitSmall(1)
	x.setStatus(gat.Queued, "Resources", successor...)
	x.submit(1)
}

func TestOrdinaryPilotsAreTriedAgain(t *testing.T) {
	x, _ := beginWaiting(t)
	small := x.submitSmall(8)
	x.connect(1, small...)
	x.next()

	x.pass(time.Hour).Down(x.now, nodeOf(small[0]), queue.Expired)
	x.submit(1)
}

// The first node had 16 cores, and the next has only those that its pilot asks for.
func TestSmallerNodeCountsWithItsCores(t *testing.T) {
	x := begin(t, queue.Limits{Cores: 4})
	x.Sizes.Set(queue.Terms{Workers: 16, Each: 16, Cores: 1, UsesAllCores: true})
	x.connect(4, x.submit(1)...)
	x.submit(1)
}

func TestPilotsThatEndTogetherAreReplacedTogether(t *testing.T) {
	x := beginWith(t, queue.Terms{Workers: 4, Each: 1, Cores: 1, Pause: 5 * time.Second})
	ids := x.submit(4)
	x.connect(1, ids...)

	x.pass(time.Hour).Down(x.now, nodeOf(ids[0]), queue.Expired)
	x.submit(1)
	for _, id := range ids[1:] {
		x.pass(time.Second).Down(x.now, nodeOf(id), queue.Expired)
		x.want(queue.Actions{})
	}
	x.pass(2 * time.Second).submit(3)
}

// Only the pilots of a previous launcher's jobs show how large those are.
func TestInheritedPilotsCountWithTheirCores(t *testing.T) {
	x := beginWith(t, queue.Terms{Workers: 4, Each: 4, Cores: 1})
	ids := []gat.JobID{"large", "small"}
	x.Submitted(x.now, ids, 1)
	x.Inherit(ids)
	x.setStatus(gat.Queued, "Resources", "large")
	x.connect(1, "small")
	x.want(queue.Actions{})
}

// refuseSmall checks that a submission of n small pilots is due, and refuses it for the time being.
func (x *trial) refuseSmall(n int, err error) {
	x.Helper()
	x.want(queue.Actions{Submit: n, Small: true})
	x.Submitted(x.now, nil, 1)
	x.Sizes.RefuseSmall(x.now, err, false)
}

// The ordinary pilots fill the site's limit on submitted jobs. All but the oldest give way.
func TestOrdinaryPilotsMakePlace(t *testing.T) {
	t.Run("refusal", func(t *testing.T) {
		x, large := beginWaiting(t)
		x.refuseSmall(8, errors.New("outage"))
		x.want(queue.Actions{})

		x.pass(time.Minute).refuseSmall(4, gat.ErrJobLimit)
		x.want(queue.Actions{Cancel: large[1:]})
		x.pass(time.Minute).refuseSmall(2, gat.ErrJobLimit)
		x.want(queue.Actions{})
	})

	t.Run("known limit", func(t *testing.T) {
		terms := fourEach
		terms.MaxJobs = 2
		x := beginWith(t, terms)
		large := x.submit(2)
		x.setStatus(gat.Queued, "Resources", large...)
		x.want(queue.Actions{Cancel: large[1:]})

		small := x.pass(time.Minute).submitSmall(1)
		x.connect(1, small...)
		x.pass(time.Minute).want(queue.Actions{})
		if !x.Sizes.AtJobLimit() {
			t.Error("the queue does not report the limit on jobs")
		}
	})
}

// Two small pilots have the user's two places.
func TestUndersizedPilotsYield(t *testing.T) {
	x, large := beginWaiting(t)
	small := x.submitSmall(8)
	x.connect(1, small[:2]...)
	x.listAtJobLimit(slices.Concat(large, small[2:])...)
	x.want(queue.Actions{})

	x.Sizes.Yield(0)
	x.want(queue.Actions{})
	x.Sizes.Yield(1)
	x.want(queue.Actions{Cancel: small[2:]})
	x.wantSpared(small[1])

	x.connect(4, large[0])
	x.Sizes.Yield(2)
	x.wantSpared(small[0], small[1])
}

// A person cancels one of the waiting ordinary pilots. Small ones must not take its place.
func TestCancellationCountsForBothSizes(t *testing.T) {
	x, large := beginWaiting(t)
	small := x.submitSmall(8)
	x.setStatus(gat.Cancelled, "", large[1])
	x.want(queue.Actions{Revoked: large[1:], Cancel: newestFirst(small[4:])})
	x.pass(time.Hour).want(queue.Actions{})
}

func TestOutlookAwaitsListing(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	id := x.submit(1)[0]
	for _, step := range []struct {
		status gat.JobStatus
		want   queue.Outlook
	}{
		{gat.JobStatus{ID: id, State: gat.Queued, Assumed: true}, queue.Unlisted},
		{gat.JobStatus{ID: id, State: gat.Held}, queue.Blocked},
		{gat.JobStatus{ID: id, State: gat.Queued}, queue.Clear},
	} {
		x.UpdateStatus(x.now, step.status)
		if got := x.Outlook(); got != step.want {
			t.Errorf("after the status %+v, the outlook is %v, want %v", step.status, got, step.want)
		}
	}

	x.Replace()
	x.want(queue.Actions{Cancel: []gat.JobID{id}, Submit: 1})
	if got := x.Outlook(); got != queue.Unlisted {
		t.Errorf("while the job is being replaced, the outlook is %v, want %v", got, queue.Unlisted)
	}
}

// The size changes just after a sleep, in which one of two jobs has started.
func TestReplacedJobsThatHaveStartedContinue(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2})
	ids := x.submit(2)
	x.Slept(x.now)
	x.Replace()
	x.want(queue.Actions{})

	x.Listed(x.now, []gat.JobStatus{{ID: ids[0], State: gat.Running}, {ID: ids[1], State: gat.Queued}})
	x.Resume(x.now)
	x.want(queue.Actions{Cancel: ids[1:], Submit: 1})
}

// The pilots that a hub has submitted connect before the launcher learns that they are small.
func TestAdoptedSmallPilotsAreNotSurplus(t *testing.T) {
	x := beginWith(t, queue.Terms{Workers: 2, Each: 2, Cores: 1, Small: true})
	x.Up(x.now, "a", node(1), 1)
	x.Up(x.now, "b", node(2), 1)
	x.Adopt(x.now, []gat.JobID{"a", "b"}, true)
	x.next()
	if got := x.Release(false); len(got) > 0 || x.Err() != nil {
		t.Errorf("the pilots %v are released, and the error is %v; want neither", got, x.Err())
	}
}

// Both sizes wait for the same workers. A person who cancels all waiting jobs does not mean the running ones.
func TestCancellingWaitingJobsKeepsRunningPilots(t *testing.T) {
	x, large := beginWaiting(t)
	small := x.submitSmall(8)
	x.connect(4, large[0])
	x.want(queue.Actions{Cancel: newestFirst(small[4:])})

	waiting := slices.Concat(large[1:], small[:4])
	x.setStatus(gat.Cancelled, "", waiting...)
	x.want(queue.Actions{Revoked: waiting})
	x.wantSpared()
	if err := x.Err(); err != nil {
		t.Errorf("the site is given up although a pilot runs: %v", err)
	}
	x.pass(time.Hour).want(queue.Actions{})
}

// A hub's count of eight small pilots must not be charged with the cores of ordinary ones.
func TestUsageOfSmallPilots(t *testing.T) {
	x := beginWith(t, fourEach)
	if got := x.CoreTime(wire.PilotUsage{PilotSeconds: 8 * 3600, CoreSeconds: 8 * 3600}); got != 8*time.Hour {
		t.Errorf("eight pilots of one core are charged %v for an hour, want 8h", got)
	}
}

// A person may have cancelled the job, so none of its workers is replaced before the scheduler has answered.
func TestLargePilotAwaitsReason(t *testing.T) {
	x := begin(t, queue.Limits{Cores: 4, Reason: time.Minute})
	x.Sizes.Set(fourEach)
	large := x.submit(2)
	x.connect(4, large...)

	x.pass(time.Hour).Down(x.now, nodeOf(large[0]), queue.Lost)
	x.want(queue.Actions{})
	x.pass(time.Minute).submit(1)
}
