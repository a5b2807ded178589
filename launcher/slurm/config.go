package slurm

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Config describes the session in which the jobs of a queue run, and the settings that they share.
type Config struct {
	// Run and Info are the methods of a [frontend.Session].
	Run  func(context.Context, workload.FullSpec, frontend.Hooks) frontend.Result
	Info func(context.Context) (frontend.Info, error)

	// Commands are the names of the Slurm commands, such as sbatch, for which the queue creates links to
	// this program.
	Commands []string
	// Printf shows one line to the user. It is called concurrently.
	Printf func(format string, args ...any)

	// Spec has the settings that all jobs share, such as variables, ports and packages.
	Spec workload.FullSpec
	// Root is the project directory of the jobs that are submitted below it. For other jobs, the project
	// is derived from their working directory.
	Root string
	// Inputs are directories, and files of the project, that jobs only read.
	Inputs []string
	// Link lets a worker use symbolic links instead of a mount namespace to give the project the same
	// absolute path as on this machine. See [wire.Submitted].
	Link bool
}

// Complete checks the settings that come from the user. It makes their paths absolute and gives
// each variable a value, because jobs are submitted from other directories and environments. An empty
// Root becomes the project of the current directory.
func (cfg *Config) Complete() (err error) {
	sample := cfg.Spec
	sample.Batch = new(workload.Batch)
	if _, err := sample.CheckTrust(sample.Sandbox, true); err != nil {
		return err
	}

	if strings.Contains(cfg.Spec.Packages, ".") { // the value names a file
		if cfg.Spec.Packages, err = filepath.Abs(cfg.Spec.Packages); err != nil {
			return err
		}
	}
	if cfg.Spec.Image != "" {
		image, err := software.ParseImage("", cfg.Spec.Image)
		if err != nil {
			return err
		}
		cfg.Spec.Image = image.String()
	}

	root, err := absoluteDir(cmp.Or(cfg.Root, "."))
	if err != nil {
		return fmt.Errorf("--dir: %w", err)
	}
	root = project.Real(root)
	if cfg.Root == "" {
		root, _ = project.RootFor(root) // ignore the error; sbatch reports it if a job is submitted from this directory
	}
	cfg.Root = root
	if cfg.Spec.Binds, err = workload.AbsoluteBinds(cfg.Spec.Binds, root); err != nil {
		return err
	}

	for i, name := range cfg.Inputs {
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() { // such as a secret
			file, _ := filepath.Abs(name) // the file exists, so the current directory does
			cfg.Inputs[i] = filepath.Join(project.Real(filepath.Dir(file)), filepath.Base(file))
			if !disk.IsInside(root, cfg.Inputs[i]) {
				return hint.Errorf(fmt.Errorf("--input: the file %s is outside the project", name), "name its directory, or move it into the project")
			}
			continue
		}

		dir, err := absoluteDir(name)
		if err != nil {
			return fmt.Errorf("--input: %w", err)
		}
		if strings.HasPrefix(root+"/", strings.TrimSuffix(project.Real(dir), "/")+"/") {
			return fmt.Errorf("--input: %s cannot be read-only, because it contains the project directory, in which jobs write", name)
		}
		cfg.Inputs[i] = dir
	}

	cfg.Spec.Env, err = workload.ExpandEnv(cfg.Spec.Env)
	return err
}

// absoluteDir returns the absolute path of an existing directory.
func absoluteDir(name string) (string, error) {
	if info, err := os.Stat(name); err != nil || !info.IsDir() {
		return "", fmt.Errorf("%s is not a directory", name)
	}
	return filepath.Abs(name)
}
