package check

import (
	"context"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestQuestions(t *testing.T) {
	t.Parallel()
	short := QueueLimit{Name: "short", Default: true, Usable: true}
	long := QueueLimit{Name: "long", Usable: true}
	closed := QueueLimit{Name: "closed", Default: true}
	rich := QueueCheck{Queues: []QueueLimit{short, long}, Accounts: []string{"a", "b"}}
	for _, tt := range []struct {
		name      string
		site      sites.Site
		scheduler QueueCheck
		want      []Question
	}{
		{"no choice", sites.Site{}, QueueCheck{Queues: []QueueLimit{short}, Accounts: []string{"a"}}, nil},
		{"already chosen", sites.Site{Queue: "long", Account: "a"}, rich, nil},
		{"both optional", sites.Site{}, rich, []Question{
			{Key: "queue", Choices: []string{"short", "long"}, Default: "short"},
			{Key: "account", Choices: []string{"a", "b"}},
		}},
		{"default queue is closed", sites.Site{}, QueueCheck{Queues: []QueueLimit{closed, long}}, []Question{
			{Key: "queue", Choices: []string{"long"}, Default: "closed", Required: true},
		}},
		{"unlisted account", sites.Site{}, QueueCheck{AccountNeeded: true}, []Question{{Key: "account", Required: true}}},
	} {
		if diff := cmp.Diff(tt.want, Questions(&tt.site, &tt.scheduler)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.name, diff)
		}
	}
}

// amd64Only has a pilot for linux/amd64 and for no other platform.
type amd64Only struct{ *binary.Finder }

func (amd64Only) Find(_ context.Context, platform string) (*binary.Binary, error) {
	if platform != "linux/amd64" {
		return nil, errors.New(platform)
	}
	return &binary.Binary{Platform: platform}, nil
}

func TestMissingPilot(t *testing.T) {
	t.Parallel()
	c := SiteCheck{Usable: true, URL: "ssh://lab", Platform: "linux/amd64"}
	c.findPilots(t.Context(), amd64Only{})
	if !c.Usable {
		t.Errorf("a site with a pilot is not usable: %q", c.Problems)
	}
	c.InnerHosts = []HostCheck{{Platform: "linux/arm64"}, {Platform: "linux/arm64"}}
	c.findPilots(t.Context(), amd64Only{})
	if c.Usable || !cmp.Equal(c.Problems, hint.Failures{{Text: "linux/arm64"}}) {
		t.Errorf("hosts without a pilot: usable %v, problems %q", c.Usable, c.Problems)
	}
}
