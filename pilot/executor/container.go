package executor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// defaultPath is the PATH of a container whose image sets none.
const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// prepareContainer mounts the host's name servers and time zone, and determines the variables that the image sets. The
// enclosure must be ready to start processes.
func prepareContainer(ctx context.Context, l *launch) error {
	for _, name := range []string{"/etc/resolv.conf", "/etc/hosts", "/etc/localtime"} {
		if real, err := filepath.EvalSymlinks(name); err == nil {
			l.mount(mountns.Bind{Path: name, Real: real, ReadOnly: true})
		}
	}

	image := l.system.image
	l.system.platform = install.PlatformOf(image.dir)
	l.system.env = mergeEnv([]string{defaultPath}, image.env)
	if len(image.envScripts) == 0 {
		return nil
	}

	// The scripts may read the other variables. Not every image has a version of env with the option -0.
	const script = `for script do . "$script" >&2; done; PATH=$PATH:/usr/bin:/bin; cat=$(command -v cat); PATH=${PATH%:/usr/bin:/bin}; exec "$cat" /proc/self/environ`
	env, err := l.baseEnvironment(ctx)
	if err != nil {
		return err
	}
	l.system.env, err = l.readEnvironment(ctx, slices.Concat([]string{"/bin/sh", "-c", script, "sh"}, image.envScripts), env)
	if err != nil {
		return unfit(fmt.Errorf("run the image's environment scripts: %w", err))
	}
	return nil
}

// withEntryPoint replaces [wire.EntryPoint] in argv as "docker run" does: further arguments replace the image's
// default command.
func (i *jobImage) withEntryPoint(argv []string) ([]string, error) {
	if i == nil || argv[0] != wire.EntryPoint {
		return argv, nil
	}
	args := argv[1:]
	if len(args) == 0 {
		args = i.cmd
	}
	if len(i.entrypoint)+len(args) == 0 {
		return nil, unfit(hint.Errorf(errors.New("the image has no entry point"), "add a command after the flags"))
	}
	return slices.Concat(i.entrypoint, args), nil
}
