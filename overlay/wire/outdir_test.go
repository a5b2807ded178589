package wire_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Any number of links can be sent in several requests, even if their paths are as long as possible.
func TestLinksOfOutSetAreBounded(t *testing.T) {
	name := bytes.Repeat([]byte("a/"), wire.MaxPath/2)
	name = name[:len(name)-1]
	links := slices.Repeat([]wire.OutLink{{Path: name, Target: append([]byte("/"), name...)}}, 100)
	n := wire.FittingLinks(links)
	if n == 0 || n == len(links) {
		t.Fatalf("%d of %d long links fit into one request", n, len(links))
	}

	for what, c := range map[string]struct {
		links   []wire.OutLink
		isValid bool
	}{
		"fitting links":   {links[:n], true},
		"one more":        {links[:n+1], false},
		"path leads out":  {[]wire.OutLink{{Path: []byte("../a"), Target: []byte("/a")}}, false},
		"relative target": {[]wire.OutLink{{Path: []byte("a"), Target: []byte("b")}}, false},
	} {
		set := wire.OutSet{Units: make([]wire.OutUnit, 1), Links: c.links}
		if err := set.Validate(); (err == nil) != c.isValid {
			t.Errorf("%s: got the error %v, want a valid set: %t", what, err, c.isValid)
		}
	}
}
