package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/vm/appliance"
)

// A machineImage is the image of a virtual machine on this machine: an OVA or OVF appliance, or a qcow2 disk.
type machineImage struct{ imageBase }

// Identify implements [source.Source].
func (i machineImage) Identify(w io.Writer) error {
	a, err := appliance.Open(i.Path)
	if err != nil {
		return fmt.Errorf("--image %s: %w", i.Name, err)
	}
	defer a.Close()
	for _, file := range a.Files {
		if err := stampFile(w, file); err != nil {
			return err
		}
	}
	return nil
}

// machineDir is the directory of a set with the files of a virtual machine.
const machineDir = "machine"

// Plan implements [source.Source]. It checks the image, and adds its files unchanged.
func (i machineImage) Plan(w *source.Plan) error {
	if !w.Host.IsLinux() {
		return notLinux(w.Host)
	}
	a, err := appliance.Open(i.Path)
	if err != nil {
		return err
	}
	w.Defer(func() { a.Close() })
	if err := a.CheckProcessor(goarch(w.Host)); err != nil {
		return err
	}
	if a.Unverified {
		w.Warn(hint.Add(i.Name+" has no manifest, so damage to its disks cannot be detected", "export it with VBoxManage export NAME -o NAME.ova --manifest"))
	}

	w.Later(source.Size{}, func() error {
		step := progress.Start(w.Ctx, "checking the image", a.Size)
		defer step.End()
		digest, err := a.Check(contextWriter{w.Ctx, step})
		w.Set.Digest = fmt.Sprintf("sha256:%x", digest)
		return err
	})

	real, err := filepath.EvalSymlinks(i.Path) //nolint:forbidigo // the user has named this file; the others are not links
	if err != nil {
		return err
	}
	w.Add(real, path.Join(machineDir, filepath.Base(i.Path)))
	for _, file := range a.Files[1:] {
		w.Add(file, path.Join(machineDir, filepath.Base(file)))
	}
	unpackImage(w, path.Join(machineDir, filepath.Base(i.Path)))
	return nil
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

// QEMU supplies QEMU as a conda package.
type QEMU struct{}

func (QEMU) Label() string { return "QEMU" }

func (QEMU) Programs() source.Programs { return source.NoPrograms }

func (QEMU) Identify(io.Writer) error { return nil }

// Plan implements [source.Source]. Channels offer either one package for each processor, or one for all processors.
func (QEMU) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	if !slices.Equal(w.Lacks, []string{wire.LacksQEMU}) {
		return fmt.Errorf("the job has no items %.64q", w.Lacks)
	}

	names := []string{"qemu-system-" + w.Host.Machine, "qemu"}
	offered, err := w.Search(names, nil)
	if err != nil {
		return err
	}

	for _, name := range names {
		if conda.VersionIn(offered, name) == "" {
			continue
		}
		list, err := w.Solve(conda.Request{Specs: []string{name}})
		if err != nil {
			return err
		}
		w.Recipe.Env = []string{"PATH=" + conda.Prefix + "/bin"}
		w.Set.Note = fmt.Sprintf("a host has no QEMU, so it gets the conda package %s %s", name, conda.VersionIn(list, name))
		return w.Install(list, conda.Prefix)
	}
	return errors.New("your conda channels have neither " + names[0] + " nor " + names[1])
}

// Condition implements [source.Fallback].
func (QEMU) Condition() string { return "if a host lacks QEMU, send it as a conda package" }
