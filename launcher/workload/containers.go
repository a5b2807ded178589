package workload

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// useContainerOptions applies the image that a script requests, unless the Spec has one. It removes those mounts from
// the script that have no effect: all of them without an image, as in Slurm, and those that --bind overrides.
func (r *resolver) useContainerOptions(s *jobscript.Script) error {
	spec := &r.spec
	if image := cmp.Or(spec.ScriptImage, s.Image); spec.Image == "" && image != "" {
		if err := r.checkScriptImage(image); err != nil {
			return err
		}
		spec.Image = image
		r.imageOfScript = true
	}
	skipsEntrypoint := s.SkipEntrypoint || (r.imageOfScript && !s.RunEntrypoint) // as in Pyxis
	if skipsEntrypoint && len(spec.Entrypoint) == 0 {
		r.job.Entrypoint = []string{""}
	}

	s.Binds = slices.DeleteFunc(slices.Clone(s.Binds), func(mount string) bool {
		return spec.Image == "" || slices.ContainsFunc(spec.Binds, func(bind string) bool { return bindTarget(bind) == bindTarget(mount) })
	})
	if r.job.Untrusted && len(s.Binds) > 0 { // a pilot refuses the mounts if only its policy requires the sandbox
		err := fmt.Errorf("a script cannot open its sandbox with --container-mounts=%s", strings.Join(s.Binds, ","))
		return hint.Errorf(err, "if you trust the script with these paths, add --bind %s", strings.Join(s.Binds, " --bind "))
	}
	return nil
}

// checkScriptImage returns an error if a script's image is invalid, or is a file that the script must not read.
func (r *resolver) checkScriptImage(text string) error {
	image, err := software.ParseImage(r.job.Dir, text)
	switch {
	case err != nil:
		return err
	case image.Site != "": // the site may require a sandbox
		err = errors.New("--container-image cannot name a file at a site")
	case image.Path != "" && !r.boundary.Allows(image.Path):
		err = errors.New("in a sandbox, --container-image cannot name a file outside the project")
	case image.Path != "" && r.job.Secrets.Check(image.Path) != nil:
		err = errors.New("--container-image cannot name a path that may hold a secret")
	default:
		return nil
	}
	return hint.Errorf(err, "if you trust the script with that file, add --image %s", usershell.Quote(text))
}

// checkContainerCalls examines the calls with which the command starts containers itself. It sends their image
// files even if git ignores them, and warns of the calls that may fail on a worker.
func (r *resolver) checkContainerCalls() error {
	j := r.job
	for _, call := range r.calls {
		_, args := call.Apptainer()
		for _, word := range args {
			file := call.File(word)
			if file != "" && j.Project != nil && slices.Contains([]string{".sif", ".simg", ".img", ".sqsh"}, filepath.Ext(word)) {
				j.Project.Files.Require([]string{file})
			}
		}
		if text := r.containerWarning(call); text != "" && !slices.Contains(j.Warnings, text) {
			j.Warnings = append(j.Warnings, text)
		}
	}
	return nil
}

// containerWarning returns the warning for a call that starts a container, or "".
func (r *resolver) containerWarning(call command.Call) string {
	program, args := call.Apptainer()
	i := slices.IndexFunc(args, func(word string) bool { return strings.HasPrefix(word, "docker://") })
	if i >= 0 && r.target.Remote {
		return hint.Add(
			fmt.Sprintf("%s downloads %s on each worker, which fails at a site without internet access", program, args[i]),
			fmt.Sprintf("to download the image once, on this machine, add --image %s and remove %s from the command", args[i], program))
	}
	isImageOption := func(word string) bool { return strings.HasPrefix(word, "--container-image") }
	isBatch := r.script != nil || r.spec.Batch != nil
	if call.Words[0] == "srun" && slices.ContainsFunc(call.Words, isImageOption) && isBatch {
		return hint.Add("srun --container-image will fail, because all steps of a job run in the same image",
			"move the --container options from srun to #SBATCH lines")
	}
	return ""
}
