package software

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/vm"
)

// A background session supplies QEMU from the user's channel, after the submitting command has exited.
func TestQEMUFallback(t *testing.T) {
	micromamba := realMicromamba(t)
	c := newPrivateChannel(t)
	c.publish("noarch/qemu-9", map[string]string{"bin/qemu-system-" + vm.Processor(): "#!/bin/sh\n"})
	c.useWith(micromamba)
	sent, err := QEMUFallback(filepath.Join(t.TempDir(), "cache"))
	if err != nil {
		t.Fatal(err)
	}
	data, err := sent.GobEncode()
	l := new(Layer)
	if err := errors.Join(err, l.GobDecode(data)); err != nil {
		t.Fatal(err)
	}
	set, err := l.Prepare(t.Context(), LocalPlatform(), []string{wire.LacksQEMU}, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(set.Files, func(f source.File) bool { return filepath.Base(f.Dst) == "qemu-9-0.conda" }) {
		t.Errorf("the set has %v, want the package qemu", set.Files)
	}
}
