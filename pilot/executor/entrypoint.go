package executor

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// An entrypoint turns the command of a worker or task into the arguments of its image's entry point. A nil entrypoint
// leaves commands unchanged.
type entrypoint struct {
	image.Entry
	skip int // the number of words at the start of a command that the entry point does not get
}

// chooseEntrypoint sets l.entrypoint, unless the job's command runs unchanged.
func chooseEntrypoint(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	p := w.program
	isProgram := p.Argv[0] != wire.EntryPoint
	// The defaults are for a pilot that itself runs in the image.
	root := "/"
	config := image.Config{WorkingDir: p.ImageDir}
	switch img := l.system.image; {
	case l.plan.Root.HasKernel():
		return nil, nil
	case img != nil:
		root = img.dir
		config = img.config
	case isProgram && len(p.Entrypoint) == 0:
		return nil, nil
	case l.plan.Root.IsIsolated(): // a confined job must not choose files of the host for the pilot to read
		return nil, unfit(errors.New("a sandbox without an image has no entry point"))
	}

	files, err := image.OpenRootFS(root)
	if err != nil {
		return nil, err
	}
	defer files.Close()

	e := &entrypoint{Entry: config.Entry(files, wire.ExpandDirMarks(w.dir.Path(), p.Entrypoint))}
	switch {
	case isProgram && len(e.Words) == 0:
		return nil, nil
	case !isProgram && len(p.Argv) == 1 && len(e.Default) == 0:
		return nil, unfit(hint.Errorf(errors.New("the image has no entry point"), "add a command after the flags"))
	case !isProgram && len(p.Argv) == 1, e.RunsCommands: // the entry point gets the command as it is
	case p.Script != nil || p.Channel:
		l.warn(e.explain("may not run the job's command, because it gets that as its arguments"))
	case int(p.Implied) < len(p.Argv):
		asTyped := *p
		asTyped.ShellLine = false
		w.program = &asTyped
		e.skip = int(p.Implied)
	}

	e.chooseDir(*w, l, !isProgram && len(p.Argv) == 1)
	w.entrypoint = e
	w.reviews = append(w.reviews, e.review)
	return nil, nil
}

// chooseDir starts the entry point in the image's WORKDIR if it has no arguments, or if --bind has put files there for
// it. Otherwise the arguments refer to the project, so it starts there.
func (e *entrypoint) chooseDir(w workerSettings, l *launch, isDefault bool) {
	inDir := func(word string) bool { return strings.Contains("="+word, "="+e.Dir+"/") }
	isBound := slices.ContainsFunc(w.binds, func(b mountns.Bind) bool { return isBelow(e.Dir, b.Path) })
	getsArguments := !e.RunsCommands && w.program.Runtime == runtimes.Command.String()

	switch {
	case e.Dir == "": // the image has no WORKDIR
	case isDefault || (isBound && getsArguments):
		l.entry.Dir = e.Dir
		l.spec.Env = mergeEnv(l.spec.Env, []string{"PWD=" + e.Dir})
	case slices.ContainsFunc(e.Words, inDir):
		text := "the image's entry point starts in the project, and not in its WORKDIR " + withoutNewlines(e.Dir)
		l.warn(hint.Add(text, "if it needs files from there, add --entrypoint '' and change the directory in the command"))
	}
}

// command returns the command line that runs argv.
func (e *entrypoint) command(argv []string) []string {
	switch {
	case e == nil:
		return argv
	case argv[0] != wire.EntryPoint:
		return slices.Concat(e.Words, argv[e.skip:])
	case len(argv) == 1:
		return slices.Clone(e.Default)
	}
	return slices.Concat(e.Words, argv[1:])
}

// forServer returns the entry point for the server that starts the ranks of p, which inherit its environment.
func (e *entrypoint) forServer(p *wire.Program) *entrypoint {
	if e == nil {
		return nil
	}
	if !e.RunsCommands && p.Script == nil && p.Once.MPI == "" { // it may be mpirun itself
		return nil
	}
	return &entrypoint{Entry: e.Entry}
}

// review returns a warning if a program has failed under the entry point.
func (e *entrypoint) review(exit wire.Exit, _ *taskStream) []string {
	if len(e.Words) == 0 || exit.Reason != wire.ExitProgram || exit.OK() {
		return nil
	}
	return []string{e.explain("got the command as its arguments")}
}

// explain returns a warning that says something about the entry point.
func (e *entrypoint) explain(what string) string {
	return hint.Add("the image's entry point "+withoutNewlines(shellquote.JoinReadable(e.Words))+" "+what, "to run the command without it, add --entrypoint ''")
}
