package runner

import (
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A launcher that takes over gets the sites that were added later from the keys. The others must
// be those of its configuration.
func TestReopenRecordWithAddedSite(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const id, sweep, address = "aaaaaaaa", "bbbbbbbb", "ssh://me@head:2222"
	cfg := Config{State: filepath.Join(t.TempDir(), "state"), Sites: []*sites.Site{{Name: "first"}}}
	rec, err := createRecord(&cfg, record.Header{Run: id, Time: time.Now()}, "", nil)
	check(err)
	keys := rec.keys
	check(keys.Save(rec.dir.Path))
	check(keys.Add(sweep, record.SavedJob{Job: wire.JobID{1}}))
	u, err := url.Parse(address)
	check(err)
	check(keys.AddSite(&sites.Site{Name: "second", URLs: []*url.URL{u}, DataStaysAtSite: true}))
	rec.closeRecord(nil)

	other := Config{State: cfg.State, Sites: []*sites.Site{{Name: "other"}}}
	if _, _, err := reopenRecord(&other, id, sweep, nil); err == nil {
		t.Fatal("the record was opened with other sites")
	}
	rec, added, err := reopenRecord(&cfg, id, sweep, nil)
	check(err)
	defer rec.closeRecord(nil)
	if len(added) != 1 || added[0].URLs[0].String() != address || !added[0].DataStaysAtSite {
		t.Errorf("added sites: %+v, want the second one as it was saved", added)
	}
}
