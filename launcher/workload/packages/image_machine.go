package packages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/vm/appliance"
)

// A machineImage is the image of a virtual machine on this machine: an OVA or OVF appliance, or a qcow2 disk.
type machineImage struct{ imageBase }

// identify implements [source].
func (s machineImage) identify(w io.Writer) error {
	a, err := appliance.Open(s.Path)
	if err != nil {
		return fmt.Errorf("--image %s: %w", s.Name, err)
	}
	defer a.Close()
	for _, file := range a.Files {
		if err := stampFile(w, file); err != nil {
			return err
		}
	}
	return nil
}

// Files returns the paths on this machine that make up the image.
func (img Image) Files() []string {
	if img.Path == "" || img.Site != "" {
		return nil
	}
	if img.Kind == wire.ImageMachine {
		if a, err := appliance.Open(img.Path); err == nil { // the image's source reports an error
			a.Close()
			return a.Files
		}
	}
	return []string{img.Path}
}

// machineDir is the directory of a set with the files of a virtual machine.
const machineDir = "machine"

// prepare implements [source]. It checks the image, and adds its files unchanged.
func (s machineImage) prepare(w *preparation) error {
	if !w.platform.linux() {
		return w.platform.notLinux()
	}
	a, err := appliance.Open(s.Path)
	if err != nil {
		return err
	}
	defer a.Close()
	if err := a.CheckProcessor(w.platform.goarch()); err != nil {
		return err
	}
	if a.Unverified {
		w.warn(hint.Add(s.Name+" has no manifest, so damage to its disks cannot be detected", "export it with VBoxManage export NAME -o NAME.ova --manifest"))
	}
	if w.planOnly {
		w.set.Bytes = a.Size
		return nil
	}
	step := progress.Start(w.ctx, "checking the image", a.Size)
	defer step.End()
	digest, err := a.Check(contextWriter{w.ctx, step})
	if err != nil {
		return err
	}
	w.set.Digest = fmt.Sprintf("sha256:%x", digest)
	for _, file := range a.Files {
		real, err := filepath.EvalSymlinks(file)
		if err != nil {
			return err
		}
		w.add(real, path.Join(machineDir, filepath.Base(file)))
	}
	w.unpackImage(path.Join(machineDir, filepath.Base(s.Path)))
	return nil
}

// bootTimeout returns the user's timeout for the boot of a virtual machine, or 0.
func (o *Options) bootTimeout() (time.Duration, error) {
	text := o.Getenv(wire.BootTimeoutVariable)
	if text == "" || o.Image.Kind != wire.ImageMachine {
		return 0, nil
	}
	timeout, err := time.ParseDuration(text)
	if err != nil || timeout <= 0 {
		return 0, hint.Errorf(fmt.Errorf("%s=%s is not a duration", wire.BootTimeoutVariable, text), "write %s=15m", wire.BootTimeoutVariable)
	}
	return timeout, nil
}

// A contextWriter stops writing when its context ends.
type contextWriter struct {
	ctx context.Context
	w   io.Writer
}

func (c contextWriter) Write(p []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	return c.w.Write(p)
}

// QEMUFallback returns the layer that supplies QEMU to the hosts that lack it. Cache is the cache directory; empty
// means the user's default.
func QEMUFallback(cache string) (*Layer, error) {
	dir, err := cacheDir(cache)
	if err != nil {
		return nil, err
	}
	return newFallback(qemuSource{}, &wire.Needs{QEMU: true}, dir)
}

// A qemuSource supplies QEMU as a conda package.
type qemuSource struct{}

func (qemuSource) label() string            { return "QEMU" }
func (qemuSource) programs() Programs       { return NoPrograms }
func (qemuSource) identify(io.Writer) error { return nil }

// prepare implements [source]. Channels offer either one package for each processor, or one for all processors.
func (qemuSource) prepare(w *preparation) error {
	if !slices.Equal(w.lacks, []string{wire.LacksQEMU}) {
		return fmt.Errorf("the job has no items %.64q", w.lacks)
	}
	names := []string{"qemu-system-" + w.platform.machine, "qemu"}
	offered, err := w.searchConda(names, nil)
	if err != nil {
		return err
	}
	for _, name := range names {
		if versionIn(offered, name) == "" {
			continue
		}
		list, err := w.solveConda(condaRequest{Specs: []string{name}})
		if err != nil {
			return err
		}
		w.recipe.Env = []string{"PATH=" + condaPrefix + "/bin"}
		w.set.Note = fmt.Sprintf("a host has no QEMU, so it gets the conda package %s %s", name, versionIn(list, name))
		return w.addConda(list, condaPrefix)
	}
	return errors.New("your conda channels have neither " + names[0] + " nor " + names[1])
}
