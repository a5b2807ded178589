package guest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// maxDefaultDisk limits the default of [Limits.Disk].
const maxDefaultDisk = 50e9

// Limits are the resources that the owner lends. [Limits.Resolve] sets the defaults.
type Limits struct {
	Cores     int    // 0 means half of the usable cores
	Memory    int64  // bytes; 0 means half of the machine's
	Disk      int64  // bytes; 0 means half of the free space, and at most 50 GB
	GPUs      int    // 0 means none
	Bandwidth int64  // bytes per second; 0 means no limit
	WhenIdle  bool   // see [boot.Guest]
	Scratch   string // the directory for all files; empty means the first usable one of the usual places
}

// CheckSystem returns an error unless a machine with the given GOOS can be a guest.
func CheckSystem(goos string) error {
	if goos == "linux" {
		return nil
	}
	name := map[string]string{"darwin": "macOS", "windows": "Windows"}[goos]
	err := fmt.Errorf("a guest needs Linux: on %s, Zorilla has no sandbox to protect your files from the session's jobs", cmp.Or(name, goos))
	return hint.Errorf(err, "run zorilla join in a Linux virtual machine, such as WSL 2 or Lima; the token has not been used")
}

// Resolve measures this machine, and returns the limits with their defaults. It returns an error for a
// limit that exceeds the machine.
func (l Limits) Resolve(ctx context.Context) (Limits, error) {
	places := sessiondir.ScratchPlaces(os.Getenv)
	if l.Scratch != "" {
		dir, err := filepath.Abs(l.Scratch)
		if err != nil {
			return l, err
		}
		places = []string{dir}
	}

	base, err := sessiondir.FindBase(ctx, places)
	if err != nil {
		failure := hint.Of(err).Text()
		return l, hint.Errorf(errors.New(failure), "choose a directory with --scratch DIR")
	}
	os.Remove(base) // succeeds only if the directory is empty
	l.Scratch = filepath.Dir(base)

	capacity, err := process.MeasureCapacity(l.Scratch)
	if err != nil {
		return l, err
	}
	return l.within(capacity)
}

// within is the part of [Limits.Resolve] that follows the measurement.
func (l Limits) within(c process.Capacity) (Limits, error) {
	tooMuch := func(flag, has string) error {
		return hint.Errorf(fmt.Errorf("%s is more than this machine has (%s)", flag, has), "lower %s, or omit it to lend half", flag)
	}
	switch {
	case l.Cores > c.Cores:
		return l, tooMuch("--cores", fmt.Sprint(c.Cores))
	case l.Memory > c.Memory && c.Memory > 0:
		return l, tooMuch("--memory", bytesize.Format(c.Memory))
	case l.Disk > c.Disk:
		return l, tooMuch("--disk", bytesize.Format(c.Disk)+" free in "+l.Scratch)
	}
	l.Cores = cmp.Or(l.Cores, max(c.Cores/2, 1))
	l.Memory = cmp.Or(l.Memory, c.Memory/2)
	l.Disk = cmp.Or(l.Disk, min(c.Disk/2, maxDefaultDisk))
	return l, nil
}
