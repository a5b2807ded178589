package provision

import (
	"net/url"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestKnownPlatform(t *testing.T) {
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	newSite := func(queue string) *sites.Site {
		return &sites.Site{Name: "das", URLs: []*url.URL{{Scheme: "slurm+ssh", Host: "das"}}, Queue: queue}
	}

	for _, platform := range []string{"manylinux_2_36_aarch64", ""} {
		NotePlatform(newSite("arm"), platform)
		if got := KnownPlatform(newSite("arm")); got != platform {
			t.Errorf("got %q, want %q", got, platform)
		}
		if got := KnownPlatform(newSite("short")); got != "" {
			t.Errorf("another queue: got %q, want nothing", got)
		}
	}
}
