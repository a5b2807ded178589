package provision_test

import (
	"bytes"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

func TestPlanShared(t *testing.T) {
	t.Parallel()
	const home = "/home/me"
	plain := host.Facts{Home: home, FS: "ext4"}
	forbidding := host.Facts{Home: home, Policy: policy.Policy{NoShared: true}}
	public := gat.Kind{PublicScripts: true}

	for name, tt := range map[string]struct {
		site                    sites.Site
		head                    host.Facts
		places                  []string
		isScratch, startsPilots bool
		atRisk                  bool
	}{
		"home":             {head: plain, places: []string{home}},
		"$SCRATCH":         {head: host.Facts{Home: home, SiteScratch: "/lustre"}, places: []string{"/lustre", home}},
		"network scratch":  {head: host.Facts{Home: home, FS: "gpfs"}, isScratch: true, startsPilots: true},
		"scratch in home":  {head: host.Facts{Home: home, FS: "nfs", InHomeDir: true}, isScratch: true},
		"named":            {site: sites.Site{Shared: "/project"}, head: forbidding, places: []string{"/project"}, startsPilots: true},
		"none":             {site: sites.Site{Shared: "none"}, head: host.Facts{Home: home, FS: "gpfs"}, atRisk: true},
		"policy":           {head: forbidding, atRisk: true},
		"no home":          {atRisk: true},
		"no hub":           {site: sites.Site{NoHub: true}, head: plain, places: []string{home}},
		"public scripts":   {site: sites.Site{Kind: public}, head: plain, places: []string{home}, startsPilots: true},
		"public, no place": {site: sites.Site{Kind: public}, head: forbidding, startsPilots: true, atRisk: true},
	} {
		got := provision.PlanShared(&tt.site, &tt.head)
		hasPlaces := slices.Equal(got.Places, tt.places) && got.IsScratch == tt.isScratch
		if !hasPlaces || got.StartsPilots != tt.startsPilots || (got.WhyNone != nil) != tt.atRisk {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// homeSite returns a cluster that names no shared directory, and has a home directory.
func (w *world) homeSite(name string, pilots int) (*sites.Site, *scheduler) {
	site, q := w.queueSite(name, pilots)
	site.Shared = ""
	q.head.Home = "/home"
	return site, q
}

// The hub and the pilots get a limited directory in the home directory, but the pilot binary stays out of it.
func TestResultsWaitInHome(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.homeSite("das", 1)
		w.start(site)
		pass(time.Second)

		for _, rec := range []*boot.Record{w.last(wire.RoleHub).boot, q.boot(0)} {
			if path.Dir(rec.Shared) != q.head.Home || rec.SharedLimit != provision.HomeLimit {
				t.Errorf("the %v may store %d bytes in %q", rec.Role, rec.SharedLimit, rec.Shared)
			}
		}
		if argv := q.submitted()[0].Argv; path.Base(argv[0]) != host.StartName {
			t.Errorf("the job runs %q, want the start script", argv[0])
		}
		w.endClean()
	})
}

// Where other users can read a job's files, the token is in the shared directory. The site fails if the nodes do not see
// that.
func TestTokenStaysOutOfReadableSpool(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.homeSite("das", 1)
		site.Kind.ReadableSpool = true
		w.start(site)
		pass(time.Second)

		data, err := q.head.ReadFile(path.Join(w.last(wire.RoleHub).boot.Shared, "boot-1"))
		must(t, err)
		rec, err := boot.Read(bytes.NewReader(data))
		must(t, err)
		for _, f := range q.submitted()[0].Files {
			if bytes.Contains(f.Data, []byte(rec.Secret)) {
				t.Errorf("the job's file %s contains the token", f.Name)
			}
		}
		if list := eventsOf[record.Warned](w); len(list) > 0 {
			t.Errorf("got the warnings %v", list)
		}

		// The nodes do not see the directory.
		for n := 0; n < len(q.submitted()) && n < 20; n++ {
			q.set(n, gat.Failed, "", host.ExitGone)
			pass(5 * time.Minute)
		}
		wantNoTokenInJobs(t, w, q)
		w.endClean()
	})
}

// wantNoTokenInJobs checks that the site "das" has failed with a hint, and has submitted no startup settings with a job.
func wantNoTokenInJobs(t *testing.T, w *world, q *scheduler) {
	t.Helper()
	for _, spec := range q.submitted() {
		if slices.ContainsFunc(spec.Files, func(f gat.JobFile) bool { return f.Name == host.BootName }) {
			t.Error("a job contains the token")
		}
	}
	if err := w.wantFailed("das"); !strings.Contains(err.Error(), sites.SetFlag("das", "shared", "DIR")) {
		t.Errorf("the error %q lacks the hint", err)
	}
}

// A site whose nodes show a job's files to other users is refused if it has no place for the token.
func TestReadableSpoolNeedsSharedDirectory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, q := w.homeSite("das", 1)
		site.Kind.ReadableSpool = true
		q.head.Home = ""
		w.start(site)
		pass(time.Second)
		wantNoTokenInJobs(t, w, q)
		w.endClean()
	})
}

// Two queues of a cluster have the same directories. Those remain until the jobs of both have ended, because a pilot may
// write results there until then.
func TestQueuesShareHome(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		fast, fastQueue := w.homeSite("fast", 1)
		slow, slowQueue := w.homeSite("slow", 1)
		slowQueue.head = fastQueue.head
		w.machines["slow"] = w.machines["fast"]
		slowQueue.killDelay = 20 * time.Second
		w.start(fast, slow)
		pass(time.Second)
		slowQueue.set(0, gat.Running, "", -1)
		dirs := fastQueue.head.Sessions()

		var remaining []string
		time.AfterFunc(15*time.Second, func() { remaining = fastQueue.head.Sessions() })
		w.endClean()
		if len(dirs) != 2 || !slices.Equal(remaining, dirs) {
			t.Errorf("of the directories %q, only %q remain while a job runs", dirs, remaining)
		}
	})
}
