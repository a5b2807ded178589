package sites_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestParsePath(t *testing.T) {
	for text, want := range map[string]sites.Path{
		"das:/data/*.fq":        {Site: "das", Path: "/data/*.fq"},
		"das:/":                 {Site: "das", Path: "/"},
		"das:/a:/b":             {Site: "das", Path: "/a:/b"},
		"das:data":              {},
		":/data":                {},
		"dir/das:/data":         {},
		"https://example.org/x": {},
	} {
		got, ok := sites.ParsePath(text)
		if got != want || ok != (want != sites.Path{}) {
			t.Errorf("ParsePath(%q) = %#v, %v; want %#v", text, got, ok, want)
		}
		if ok && got.String() != text {
			t.Errorf("ParsePath(%q).String() = %q", text, got)
		}
	}
}
