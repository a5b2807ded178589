package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/pilot/image/imagetest"
)

// TestConfinedGuest runs jobs that need more than a plain sandbox at a guest. $LOCKED is a project with a wheel. The
// condition [static] holds if this machine has a static busybox, from which image.tar is made.
func TestConfinedGuest(t *testing.T) {
	t.Parallel()
	file, err := native.Read(busybox)
	isStatic := err == nil && file.Loader == ""
	p := params(t, filepath.Join("testdata", "confined"))
	setup := p.Setup
	condition := p.Condition
	p.Condition = func(name string) (bool, error) {
		if name == "static" {
			return isStatic, nil
		}
		return condition(name)
	}
	p.Setup = func(env *testscript.Env) error {
		env.Setenv("LOCKED", e2e.LockedProject(t))
		if err := setup(env); err != nil || !isStatic {
			return err
		}
		return writeBusyboxImage(filepath.Join(env.WorkDir, "image.tar"))
	}
	testscript.Run(t, p)
}

const busybox = "/bin/busybox"

// writeBusyboxImage writes an image with this machine's static busybox, and the file /motto.
func writeBusyboxImage(path string) error {
	program, err := os.ReadFile(busybox)
	if err != nil {
		return err
	}
	layer := imagetest.Tar(
		imagetest.File("bin/busybox", string(program)).WithMode(0o755),
		imagetest.Symlink("bin/sh", "busybox"),
		imagetest.File("motto", "inside"))
	archive := imagetest.Tar(imagetest.Docker(imagetest.Image{Layers: [][]byte{layer}})...)
	return os.WriteFile(path, archive, 0o600)
}
