package provision

import (
	"net/url"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestKnownPackages(t *testing.T) {
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	newSite := func(host string, keep bool) *sites.Site {
		return &sites.Site{Name: host, URLs: []*url.URL{{Scheme: "ssh", Host: host}}, Keep: keep}
	}
	const platform = "manylinux_2_36_aarch64"
	lab := newSite("lab", true)
	NotePackages(lab, platform, []string{"kept"}, time.Hour)
	NotePackages(lab, platform, []string{"expired"}, time.Nanosecond)
	NotePackages(lab, platform, []string{"removed"}, 0)
	if got := KnownPackages(lab); got.Platform != platform || !got.Has("kept") || got.Has("expired") || got.Has("removed") {
		t.Errorf("got %+v, want the platform and only the kept layer", got)
	}
	if got := KnownPackages(newSite("lab", false)); got.Platform != platform || got.Has("kept") {
		t.Errorf("without keep: got %+v, want only the platform", got)
	}
	if got := KnownPackages(newSite("das", true)); got.Platform != "" {
		t.Errorf("another site: got %+v, want nothing", got)
	}
	ForgetPackages("lab")
	if got := KnownPackages(lab); got.Platform != platform || got.Has("kept") {
		t.Errorf("after gc: got %+v, want only the platform", got)
	}
}
