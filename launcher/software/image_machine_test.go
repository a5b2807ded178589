package software

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/image"
)

func TestMachineImage(t *testing.T) {
	descriptor, err := os.ReadFile("../../pilot/vm/appliance/testdata/virtualbox.ovf")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	const disk = "KDMV\x03\x00\x00\x00\x00\x00\x00\x00\x08"
	writeFiles(t, dir, map[string]string{"box.ovf": string(descriptor), "box-disk001.vmdk": disk, "unrelated": ""})
	img, err := ParseImage(dir, "box.ovf")
	if err != nil {
		t.Fatal(err)
	}
	layer := func() *Layer { return find(t, dir, "true", func(o *Options) { o.Image = img }) }
	l := layer()
	set, err := l.Prepare(t.Context(), "manylinux_2_36_x86_64", nil, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	var sent []string
	for _, f := range set.Files {
		sent = append(sent, filepath.Base(f.Dst))
	}
	if want := []string{"box.ovf", "box-disk001.vmdk", "recipe.json"}; !slices.Equal(sent, want) || len(set.Warnings) != 1 {
		t.Errorf("the set has %q and the warnings %q, want %q and a warning of the missing manifest", sent, set.Warnings, want)
	}
	_, err = l.Prepare(t.Context(), "manylinux_2_36_aarch64", nil, func(string) {})
	if _, ok := errors.AsType[*image.PlatformError](err); !ok {
		t.Errorf("for another processor: got %v, want a PlatformError", err)
	}
	writeFiles(t, dir, map[string]string{"box-disk001.vmdk": disk + "\x00"})
	if layer().Name == l.Name {
		t.Error("a change of the disk does not change the layer's name")
	}
}
