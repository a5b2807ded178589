package project

import (
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func TestArgsLeavePathsOfBindsAndImages(t *testing.T) {
	skip.UnlessUnix(t, "binds and images have POSIX paths")
	loc := newTree(t, "a", "../far/x")
	far := loc.localPath("../far/x")
	for _, tt := range []struct {
		name    string
		options Options
		sent    bool
	}{
		{"plain", Options{}, true},
		{"below a bind", Options{BindTargets: []string{filepath.Dir(far)}}, false},
		{"in an image", Options{Image: &Image{}}, false},
		{"job script of an image", Options{Image: &Image{Script: far}}, true},
	} {
		files := emptySelection(loc)
		got := newArgs(loc, files, files.local, tt.options).Add(far)

		rewritten := got != far
		sent := files.placed(far) != ""
		if rewritten != tt.sent || sent != tt.sent {
			t.Errorf("%s: rewritten %v and sent %v, want %v", tt.name, rewritten, sent, tt.sent)
		}
	}
}
