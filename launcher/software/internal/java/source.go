package java

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// A Source supplies a Java runtime to a host that has no suitable one. Its fields are exported for gob.
type Source struct {
	Java  string // path of the user's java without symbolic links; empty if the user has none
	Stamp string // changes when that Java is updated or configured
}

// Find returns the fallback for a command that runs Java, and nil for any other command.
func Find(o *source.FallbackOptions) (source.Source, *wire.Needs) {
	app := o.File(o.Calls[0], o.Calls[0].Words[0])
	detects := o.Runtime == "" || o.Runtime == "auto"
	if o.Runtime == "jvm" || (detects && IsJar(app)) {
		return userJava(), &wire.Needs{Java: 1} // the job's program has the release that the jar needs
	}

	starts := slices.Concat(namedStarts(o), scriptStarts(o))
	if len(starts) == 0 {
		return nil, nil
	}

	s := userJava()
	needs := &wire.Needs{Lenient: true}
	for _, start := range starts {
		needs.Java = max(needs.Java, uint32(start.release(o, s.Java)))
		needs.Lenient = needs.Lenient && start.isUncertain
	}
	needs.Lenient = needs.Lenient || o.MayRun(source.EnvironmentChanger.MatchString)
	return s, needs
}

// A start is a place at which the command starts Java.
type start struct {
	call        command.Call
	args        []string // the arguments of Java, as far as they are known
	jars        []string // the jars of the application, if the call runs its start script
	isUncertain bool
}

// release returns the oldest release that the start needs. Java is the path of the user's java.
func (s start) release(o *source.FallbackOptions, java string) int {
	release := 1
	for _, jar := range s.jars {
		release = max(release, jarRelease(jar, isOrdinaryClass))
	}
	if len(s.args) > 0 {
		release = releaseOf(o, s.call, s.args, java)
	}
	return release
}

// namedStarts returns the calls of java and javac, and those of an application's start script.
func namedStarts(o *source.FallbackOptions) (starts []start) {
	for _, call := range o.Calls {
		i := slices.IndexFunc(call.Words, func(word string) bool { return word == "java" || word == "javac" || word == "bin/java" })
		if jars := applicationJars(o, call); len(jars) > 0 {
			starts = append(starts, start{call: call, jars: jars, isUncertain: call.Conditional})
		} else if i >= 0 && call.Starts(i) {
			starts = append(starts, start{call: call, args: call.Words[i+1:], isUncertain: call.Conditional})
		}
	}
	return starts
}

// scriptStarts returns the starts in the scripts that run Java without naming it in a call, as through a variable.
func scriptStarts(o *source.FallbackOptions) (starts []start) {
	byScript := o.Calls.ByScript()
	for _, script := range o.Calls.JavaScripts(o.Scripts) {
		calls := byScript[script]
		for _, call := range calls {
			if i := slices.Index(call.Words, ""); i >= 0 && call.Starts(i) {
				starts = append(starts, start{call: call, args: call.Words[i+1:], isUncertain: true})
			}
		}

		// A call that names Java is among the named starts, unless its path selects the host's own installation.
		if !slices.ContainsFunc(calls, func(c command.Call) bool { return c.Java() != nil }) {
			starts = append(starts, start{isUncertain: true})
		}
	}
	return starts
}

// applicationJars returns the jars of the Java application whose start script a call runs, or nil for any other call.
func applicationJars(o *source.FallbackOptions, call command.Call) []string {
	script := o.File(call, call.Words[0])
	jars := command.ApplicationJars(script)
	if jars == nil || !command.StartsJava(script) {
		return nil
	}
	return slices.DeleteFunc(jars, func(jar string) bool { return o.File(call, jar) == "" })
}

// releaseOf is [NeededRelease] for a call that gives args to java.
func releaseOf(o *source.FallbackOptions, call command.Call, args []string, java string) int {
	if expanded, files := call.JavaArgs(o.Untrusted.MayRead); files != nil {
		args = expanded
	}
	file := func(word string) string { return o.File(call, word) }
	jars := func(dir string) []string {
		return slices.DeleteFunc(command.JarsIn(call.Path(dir)), func(jar string) bool { return file(jar) == "" })
	}
	return NeededRelease(args, file, jars, java)
}

// userJava returns the source for the java on the PATH, or else for the one in JAVA_HOME.
func userJava() *Source {
	candidates := []string{"java"}
	if home := os.Getenv("JAVA_HOME"); home != "" {
		candidates = append(candidates, filepath.Join(home, "bin", "java"))
	}
	for _, name := range candidates {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		if path, err = filepath.EvalSymlinks(path); err != nil {
			continue
		}
		s := &Source{Java: path}
		for _, file := range []string{"bin/java", "release", "lib/modules", "lib/security/cacerts", "conf/security/java.security"} {
			s.Stamp += localfs.Stamp(filepath.Join(path, "..", "..", filepath.FromSlash(file))) + "\n"
		}
		return s
	}
	return new(Source)
}

func (s *Source) Label() string { return "Java" }

func (s *Source) Programs() source.Programs { return source.NoPrograms }

// Identify implements [source.Source].
func (s *Source) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%q %q", s.Java, s.Stamp)
	return nil
}

// Condition implements [source.Fallback].
func (s *Source) Condition() string {
	const text = "if a host lacks a suitable Java, send "
	if !CanLink(runtimes.Java{Path: s.Java}.Home()) {
		return text + "the conda package openjdk"
	}
	return text + "a runtime that jlink makes from your JDK, or the conda package openjdk if the host's platform differs"
}

// runsUserJava is the prerequisite that a host lacks if the runtime from jlink does not start there.
const runsUserJava = "platform for the user's Java"

// javaHome is the JAVA_HOME of a runtime that a host has installed.
const javaHome = install.Tree + "/java"

// Plan implements [source.Source].
func (s *Source) Plan(p *source.Plan) error {
	needed := 0
	for _, item := range p.Lacks {
		if release, ok := runtimes.ParseJavaLack(item); ok && needed == 0 {
			needed = release
		} else if item != runsUserJava {
			return fmt.Errorf("the job has no item %.64q", item)
		}
	}

	p.Recipe.Env = []string{"JAVA_HOME=" + javaHome, "PATH=" + javaHome + "/bin:{PATH}"}
	p.Later(source.Size{Unsized: 1}, func() error { return s.addRuntime(conda.NewPreparer(p), needed) })
	return nil
}

// addRuntime adds the user's Java if it suits the host and is at least the release needed, and otherwise a conda package.
func (s *Source) addRuntime(w *conda.Preparer, needed int) error {
	release, err := s.release(w.Ctx, w.Tools)
	if err != nil {
		return err
	}

	user := runtimes.Java{Path: s.Java, Version: release}
	if user.Version < max(needed, 1) || slices.Contains(w.Lacks, runsUserJava) {
		return addOpenJDK(w, needed, user.Version)
	}
	err = s.addLinked(w, user)
	if err == nil || w.Ctx.Err() != nil {
		return err
	}
	if !errors.Is(err, ErrUnsuitable) {
		w.Warn(fmt.Sprintf("sending the conda package openjdk instead of your Java: %v", err))
	}
	if condaErr := addOpenJDK(w, needed, user.Version); condaErr != nil {
		return fmt.Errorf("%w; %w", err, condaErr)
	}
	return nil
}

// release returns the release of the user's Java, or 0 if the user has none that works. It starts that Java only if it
// has no release file, and returns an error if it does not answer.
func (s *Source) release(ctx context.Context, tools tool.Runner) (int, error) {
	if !localfs.IsFile(s.Java) {
		return 0, nil
	}
	if release := runtimes.ReleaseVersion(runtimes.Java{Path: s.Java}.Home()); release > 0 {
		return release, nil
	}

	out, err := tools.Run(ctx, tool.Command{
		Program:    s.Java,
		Args:       []string{"-XX:-UsePerfData", "-version"},
		IsQuestion: true,
		KillGroup:  true,
	})
	if errors.Is(err, tool.ErrTimeout) {
		return 0, err
	}
	if err != nil {
		return 0, context.Cause(ctx)
	}
	return runtimes.PrintedVersion(slices.Concat(out.Stderr, out.Stdout)), nil
}

// addLinked adds a runtime that jlink makes from the user's JDK. The cache holds one such runtime for each JDK.
func (s *Source) addLinked(w *conda.Preparer, user runtimes.Java) error {
	if here := platform.Local(); here.Family != "manylinux" || !w.Host.IsLikeThisMachine() {
		return fmt.Errorf("%w: it is built for %v, but the host runs %v", ErrUnsuitable, here, w.Host)
	}

	kit, err := Open(user.Home())
	if err != nil {
		return err
	}
	if kit.Glibc > w.Host.Minor {
		return fmt.Errorf("%w: it needs glibc 2.%d, but the host runs %v", ErrUnsuitable, kit.Glibc, w.Host)
	}

	parent := w.Cache.Tool(fmt.Sprintf("java-%.8x", sha256.Sum256([]byte(s.Java))))
	dir := filepath.Join(parent, w.Name.String()[:16])
	unlock, err := w.Cache.Lock(w.Ctx, parent, func() { w.Report("waiting for another run that makes a runtime of this JDK") })
	if err != nil {
		return err
	}
	defer unlock()
	if !localfs.IsDir(dir) {
		w.Report("making a runtime with jlink, once for this JDK")
		temp := filepath.Join(w.Scratch, "java")
		defer localfs.RemoveDir(temp)
		if err := kit.Link(w.Ctx, w.Tools, temp); err != nil {
			return err
		}
		localfs.RemoveDir(parent) // the runtime of an earlier version of the JDK
		if err := errors.Join(os.Mkdir(parent, 0o700), os.Rename(temp, dir)); err != nil {
			return err
		}
	}

	w.Add(dir, "java")
	w.AddSteps(
		install.Step{Argv: []string{"mv", "java", install.Tree}},
		install.Step{Argv: []string{javaHome + "/bin/java", "-XX:-UsePerfData", "-Xmx32m", "-version"}, Lacks: runsUserJava},
	)
	w.Set.Note = fmt.Sprintf("a host has no suitable Java, so it gets your Java %d from %s", user.Version, user.Home())
	return nil
}

// addOpenJDK adds the conda package openjdk. The arguments are the oldest release that can run the command,
// and the release of the user's Java or 0.
func addOpenJDK(w *conda.Preparer, needed, user int) error {
	release := ReleaseToSend(needed, user)
	list, err := w.Solve(conda.Request{Specs: []string{fmt.Sprintf("openjdk=%d", release)}})
	if err != nil && w.Ctx.Err() == nil {
		var otherErr error
		if list, otherErr = w.Solve(conda.Request{Specs: []string{fmt.Sprintf("openjdk>=%d", needed)}}); otherErr == nil {
			err = nil
		}
	}
	if err != nil {
		return err
	}

	const prefix = install.Tree + "/env"
	if err := w.Install(list, prefix); err != nil {
		return err
	}
	// The environment is not activated, because it has other programs that would hide those of the host. Older
	// packages install the JDK directly in the prefix.
	const link = `home=$1/lib/jvm; [ -x "$home/bin/java" ] || home=$1; ln -s "$home" "$2"`
	w.AddSteps(install.Step{Argv: []string{"sh", "-c", link, "sh", prefix, javaHome}})

	version := conda.VersionIn(list, "openjdk")
	w.Set.Note = "a host has no suitable Java, so it gets the conda package openjdk " + version
	if major, _, _ := strings.Cut(version, "."); user >= needed && major != fmt.Sprint(user) {
		w.Warn(fmt.Sprintf("hosts without Java get Java %s, because there is no conda package of your Java %d for %v", major, user, w.Host))
	}
	return nil
}
