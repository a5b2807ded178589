package executor

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// readWords reads the arguments and variables that came as a file.
func (t *attempt) readWords() error {
	p := *t.start.Program // which other workers have, too
	data, err := t.workDir.Root().ReadFile(p.Words)
	if err == nil {
		err = t.workDir.Root().Remove(p.Words)
	}
	if err != nil {
		return fmt.Errorf("arguments: %w", err)
	}
	words, err := wire.DecodeWords(data)
	p.Argv, p.Env = slices.Concat(p.Argv, words.Args), slices.Concat(p.Env, words.Env)
	t.start.Program = &p
	return err
}

// launch starts the process in its working directory.
func (t *attempt) launch(slot int, id string) (*process.Process, error) {
	spec, err := t.spec(slot, id)
	if err == nil && t.once != nil {
		err = t.once.prepare(&spec)
		defer spec.Stdin.Close()
	}
	if err != nil {
		return nil, err
	}
	if spec, err = t.inNetwork(spec); err != nil {
		return nil, err
	}
	process, err := t.begin(spec)
	if err == nil {
		t.admit(spec.Env)
	}
	return process, err
}

// spec returns what is to be started, but for its standard input.
func (t *attempt) spec(slot int, id string) (process.Spec, error) {
	var none process.Spec
	p := t.start.Program
	env, err := t.x.Environment.get(t.starting)
	if err != nil {
		return none, err
	}
	if err := t.openReversePorts(); err != nil {
		return none, err
	}
	if t.temp, err = t.x.temps.take(slot); err != nil {
		return none, fmt.Errorf("directory for temporary files: %w", err)
	}
	launch, err := t.prepare(p.Argv)
	if err != nil {
		return none, err
	}
	if p.Script != nil {
		env = batchjob.Base(env, p.Script, t.x.Environment.typed)
	}
	env = append(t.torchVariables(slices.Concat(env, p.Env)), env...)
	// Of a variable that is there twice the last one counts.
	env = (&exec.Cmd{Env: slices.Concat(env, tempVariables(t.temp, t.x.Environment.desktop), p.Env, t.variables(), t.rosterVariables(), t.markerVariable())}).Environ()
	env = t.net.Environ(env)
	pool, err := t.openMembership(id, env)
	if err != nil {
		return none, err
	}
	env = (&exec.Cmd{Env: append(env, pool...)}).Environ()
	if t.installed != nil {
		env = t.installed.Environ(env)
	} else if s := t.submitted(); s != nil && s.Environment != "" { // the host has it itself
		env = install.Environ(env, []string{"PATH=" + s.Environment + "/bin:{PATH}"})
	}
	if kindOf(p.Runtime) == runtimes.Command {
		if launch.Argv[0], err = runtimes.FindProgram(launch.Argv[0], valueOf(env, "PATH")); err != nil {
			return none, err
		}
	}
	return t.asScript(process.Spec{
		Slot:      slot,
		ID:        id,
		Argv:      launch.Argv,
		Env:       t.x.gpus.environ(append(env, launch.Env...), t.gpus),
		Dir:       p.Dir,
		Umask:     disk.Umask(p.Umask),
		KillGrace: p.KillGrace,
		Memory:    p.Memory,
	})
}

// begin starts a process with the program's standard input.
func (t *attempt) begin(spec process.Spec) (*process.Process, error) {
	if in := t.start.Program.Stdin; in != "" && spec.Stdin == nil {
		stdin, err := t.workDir.Root().Open(in)
		if err != nil {
			return nil, fmt.Errorf("standard input: %w", err)
		}
		defer stdin.Close()
		spec.Stdin = stdin
	} else if t.start.Program.Channel {
		stdin, err := t.openChannel()
		if err != nil {
			return nil, fmt.Errorf("channel to home: %w", err)
		}
		defer stdin.Close()
		spec.Stdin, spec.Env = stdin, append(spec.Env, access.ChannelDirVariable+"="+t.x.channelDir())
	}
	process, err := t.x.supervisor.Start(t.starting, spec)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.process = process
	if t.killed {
		process.Kill(0)
	}
	return process, nil
}

// prepare finds out how to run a command, with the paths that it has in this directory. An absolute path names one of the host's own
// programs, which runs as it is.
func (t *attempt) prepare(argv []string) (runtimes.Launch, error) {
	p := t.start.Program
	argv = wire.WordsIn(t.workDir.Path(), argv)
	kind := kindOf(p.Runtime)
	if kind == runtimes.Native && filepath.IsAbs(argv[0]) {
		return runtimes.Launch{Argv: argv}, nil
	}
	memory := p.Memory
	if memory == 0 {
		memory = t.x.memory * int64(len(t.start.Slots))
	}
	return t.x.finder.Prepare(t.starting, runtimes.App{Kind: kind, Path: argv[0], Java: int(p.Java)}, runtimes.Options{
		Dir:     t.workDir.Path(),
		Temp:    t.temp,
		App:     argv[0],
		From:    p.Dir,
		Args:    argv[1:],
		Memory:  memory,
		Cores:   len(t.start.Slots),
		JVMOpts: p.JVM,
	})
}

// variables returns the environment variables by which a program knows its rank and job.
func (t *attempt) variables() []string {
	key := t.start.Key
	return []string{
		"ZORILLA_JOB=" + key.Job.String(),
		"ZORILLA_RANK=" + strconv.FormatUint(uint64(key.Rank), 10),
		"ZORILLA_SIZE=" + strconv.Itoa(t.start.Size),
		"ZORILLA_ATTEMPT=" + strconv.FormatUint(uint64(key.Attempt), 10),
		"ZORILLA_SCRATCH=" + t.workDir.Path(),
		"PWD=" + filepath.Join(t.workDir.Path(), filepath.FromSlash(t.start.Program.Dir)),
	}
}

// kindOf returns the runtime of a name in a message; a program of an unknown one runs as it is.
func kindOf(s string) runtimes.Kind {
	for _, k := range []runtimes.Kind{runtimes.Native, runtimes.Script, runtimes.JVM, runtimes.Command} {
		if k.String() == s {
			return k
		}
	}
	return runtimes.Native
}
