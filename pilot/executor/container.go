package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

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
	l.system.env = mergeEnv([]string{defaultPath}, image.config.Env)
	if len(image.config.EnvScripts) == 0 {
		return nil
	}

	// The scripts may read the other variables. Not every image has a version of env with the option -0.
	const script = `for script do . "$script" >&2; done; PATH=$PATH:/usr/bin:/bin; cat=$(command -v cat); PATH=${PATH%:/usr/bin:/bin}; exec "$cat" /proc/self/environ`
	env, err := l.baseEnvironment(ctx)
	if err != nil {
		return err
	}
	l.system.env, err = l.readEnvironment(ctx, slices.Concat([]string{"/bin/sh", "-c", script, "sh"}, image.config.EnvScripts), env)
	if err != nil {
		return unfit(fmt.Errorf("run the image's environment scripts: %w", err))
	}
	return nil
}
