package runtimes

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Options describe the environment in which an application will run.
type Options struct {
	// Dir is the absolute path of the worker's working directory.
	Dir string
	// Temp is the absolute path of the worker's directory for temporary files. Empty means the host's
	// default.
	Temp string
	// App is the slash-separated path of the application, relative to Dir.
	App string
	// From is the slash-separated path of the start directory, relative to Dir. Empty means Dir itself.
	From string
	// Args are the arguments of the application.
	Args []string
	// Share holds the worker's cores and memory.
	Share Share
	// Env is the worker's environment.
	Env []string
	// JVMOpts are the user's options for the JVM. They come last, so they override the defaults.
	JVMOpts []string
	// JavaPath lists the directories, as in PATH, whose java is preferred to the machine's own.
	JavaPath string
	// InImage is set if the application runs in an image, and so uses the java on the image's PATH.
	InImage bool
}

// Launch is a command. Env is to be added to the worker's environment.
type Launch struct {
	Argv []string
	Env  []string
}

// Prepare returns the command that runs an application. For a JVM application it first finds a Java
// runtime. If none is new enough, the error wraps [ErrNoJava] and lists the runtimes found. The caller
// adds the name of the site to the error.
func (f *Finder) Prepare(ctx context.Context, app App, o Options) (Launch, error) {
	if app.Kind == Command {
		return Launch{Argv: append([]string{o.App}, o.Args...)}, nil // the caller looks the command up on the worker's PATH
	}
	if !filepath.IsLocal(filepath.FromSlash(o.App)) {
		return Launch{}, fmt.Errorf("prepare %q: not a path inside the working directory", o.App)
	}

	switch app.Kind {
	case Native, Script:
		if app.Kind == Script && runtime.GOOS == "windows" {
			return withInterpreter(o)
		}
		return Launch{Argv: append([]string{o.path()}, o.Args...)}, nil
	case JVM: // the command is built below
	default:
		return Launch{}, fmt.Errorf("prepare %s: cannot run an application of kind %v", o.App, app.Kind)
	}

	args := slices.Concat(jvmFlags(o), o.JVMOpts, []string{"-jar", o.path()}, o.Args)
	if o.InImage {
		return Launch{Argv: append([]string{"java"}, args...)}, nil
	}

	java, err := f.Java(ctx, app.Java, o.JavaPath)
	if err != nil {
		return Launch{}, fmt.Errorf("prepare %s: %w", o.App, err)
	}
	return Launch{Argv: append([]string{java.Path}, args...), Env: []string{"JAVA_HOME=" + java.Home()}}, nil
}

// wslBash matches the paths of the bash.exe that starts WSL. It would run a script without the worker's variables.
var wslBash = lazyregexp.New(`(?i)\\(System32|WindowsApps)\\bash\.exe$`)

// withInterpreter returns the command for a script on a system that does not read "#!" lines. The interpreter is the
// program of the same name on the worker's PATH.
func withInterpreter(o Options) (Launch, error) {
	script, err := InspectAs(filepath.Join(o.Dir, filepath.FromSlash(o.App)), Auto)
	if err != nil {
		return Launch{}, err
	}
	words := strings.Fields(script.Interpreter)
	for len(words) > 1 && (path.Base(words[0]) == "env" || words[0] == "-S") {
		words = words[1:]
	}
	if len(words) == 0 {
		return Launch{}, fmt.Errorf("prepare %s: %w", o.App, ErrUnknown)
	}

	var dirs string
	for _, kv := range o.Env {
		if value, ok := strings.CutPrefix(kv, "PATH="); ok {
			dirs = value
		}
	}
	if words[0], err = FindProgramIf(path.Base(words[0]), dirs, func(file string) bool { return !wslBash.MatchString(file) }); err != nil {
		return Launch{}, fmt.Errorf("find the interpreter of %s: %w", o.App, err)
	}
	return Launch{Argv: slices.Concat(words, []string{o.path()}, o.Args)}, nil
}

// path returns the path of the application relative to the start directory.
func (o Options) path() string {
	rel, err := filepath.Rel(filepath.FromSlash(o.From), filepath.FromSlash(o.App))
	if err != nil { // unexpected, since both paths are local
		return o.App
	}
	rel = filepath.ToSlash(rel)
	if strings.HasPrefix(rel, "../") {
		return rel
	}
	return "./" + rel
}

// jvmFlags keep a JVM within its slot and its files within the working directory.
func jvmFlags(o Options) []string {
	flags := []string{
		"-XX:-UsePerfData", // avoids a file in /tmp that outlives a killed JVM
		"-XX:ErrorFile=" + filepath.Join(o.Dir, "hs_err_pid%p.log"),
	}
	if o.Temp != "" { // Java ignores TMPDIR
		flags = append(flags, "-Djava.io.tmpdir="+o.Temp)
	}
	return slices.Concat(flags, o.Share.processorFlags(o.Env, o.JVMOpts), o.Share.heapFlags(o.Env, o.JVMOpts))
}

// Heap returns the maximum heap size in bytes for a JVM that may use memory bytes in total. It reserves an
// eighth of the memory for classes, compiled code, thread stacks and buffers, but at least 64 MiB and at
// most 1 GiB. The heap is never less than half of the memory.
//
// The result is a multiple of 1 MiB and at least 16 MiB. It is 0 if memory is not positive, which means
// unknown.
func Heap(memory int64) int64 {
	const mib = 1 << 20
	if memory <= 0 {
		return 0
	}
	allowance := min(max(memory/8, 64*mib), 1024*mib)
	heap := max(memory-allowance, memory/2)
	return max(heap/mib, 16) * mib
}
