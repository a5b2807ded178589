package project

import (
	"path/filepath"
	"reflect"
	"testing"
)

func TestEncodingHasAllFields(t *testing.T) {
	const dependencies = 2 // loc and local
	if got, want := len(new(Selection).state()), reflect.TypeFor[Selection]().NumField()-dependencies; got != want {
		t.Errorf("state() returns %d of the %d fields of Selection; add the new field to it", got, want)
	}
	if got, want := len(header(new(Options), new(Location)))-1, reflect.TypeFor[Location]().NumField(); got != want {
		t.Errorf("header() returns %d of the %d fields of Location; add the new field to it", got, want)
	}
}

func TestDecodedProjectEqualsOriginal(t *testing.T) {
	for _, image := range []*Image{nil, {}} {
		loc := newTree(t, "a", "../far/b")
		p := newProject(Options{Command: []string{"cat"}, Image: image, BindTargets: []string{"/data"}}, loc)
		p.note = "a note"
		for _, word := range []string{"a", "../far/b", "/no/such/file", filepath.Join(loc.Root, "../far/b")} {
			p.Args.Add(word)
		}
		clear(p.local.listings) // caches are not encoded

		data, err := p.GobEncode()
		if err != nil {
			t.Fatal(err)
		}
		decoded := new(Project)
		if err := decoded.GobDecode(data); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(decoded, p) {
			t.Errorf("image %v: got %+v and %+v, want %+v and %+v", image, decoded.Args, decoded.Files, p.Args, p.Files)
		}
	}
}
