package wire_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestParseBind(t *testing.T) {
	for text, want := range map[string]wire.Bind{
		"/data":         {Source: "/data", Target: "/data"},
		"/data/./a/:ro": {Source: "/data/a", Target: "/data/a", ReadOnly: true},
		"~:rw":          {Source: "~", Target: "~"},
		"~/a:/mnt":      {Source: "~/a", Target: "/mnt"},
		"/:/host:ro":    {Source: "/", Target: "/host", ReadOnly: true},
		"./a/:/mnt:ro":  {Source: "a", Target: "/mnt", ReadOnly: true},
		"./:/work":      {Source: ".", Target: "/work"},
	} {
		if got, err := wire.ParseBind(text); got != want || err != nil {
			t.Errorf("ParseBind(%q) = %+v, %v; want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "ro", ":ro", "data", "./data", "~other/a", "~/../a", "/a:mnt", "/a:", "/a:/b:/c", "/a:/b:z", "/", "/a:/..",
		":/a", "../a:/a", "a/../..:/a", "./~/a:/a", "~/../a:/a"} {
		if got, err := wire.ParseBind(text); err == nil {
			t.Errorf("ParseBind(%q) = %+v, want an error", text, got)
		}
	}
}
