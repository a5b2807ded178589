package e2e_test

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// A program is a shell script with the project that it runs in. Both are generated from a seed.
type program struct {
	seed    uint64
	umask   fs.FileMode
	project []projectFile
	ignored []string // the files of the project that git ignores
	env     []string // the variables that the user has exported, as NAME=VALUE
	body    string   // the script without its first lines
}

// A projectFile is a file, directory or link that exists before the program starts.
type projectFile struct {
	name string
	mode fs.FileMode // has fs.ModeDir for a directory, fs.ModeSymlink for a symbolic link
	text string      // the content, or the target of a symbolic link
	same string      // for a hard link, the earlier file that it shares its content with
}

// The program is in the project twice: as a plain script, and as a job script
// whose scheduler would write its output to two files.
const (
	plainScript = "program.sh"
	jobScript   = "program.slurm"
	jobStdout   = "job.out"
	jobStderr   = "job.err"
)

// pathVariable is an exported variable whose value Zorilla does not send without --env.
const pathVariable = "MODEL_DIR"

// unmountableCommand does not work with a mount at the project's path. Only a program that names that path has it.
const unmountableCommand = "ssh -V"

var (
	longName   = strings.Repeat("long", 63) // too long for a suffix
	plainNames = []string{"a", "b", "c.txt", "result.csv", "model.bin", "log", "out", "tmp"}
	oddNames   = []string{
		"with space", "-dash", "ünï 結果", "a:b", "new\nline", "star*", "it's", `back\slash`, "bad\xffbyte", "dot.", "{}", "A",
		longName,
		// Names that Zorilla uses in its output directory.
		"stdout", "stderr", "stdout.file", "Stdout", "stderr.start-1", "report.json", "tasks.csv", "worker-0", "task-1", "replaced",
		// Names of code and settings.
		"tool.sh", "module.py", "Makefile", ".hidden", ".envrc", ".git",
	}
	fileModes = []string{"600", "640", "644", "664", "666", "444", "400", "200", "755", "700", "+x", "-x", "-w"}
	dirModes  = []string{"700", "750", "755", "775", "555", "500", "1755", "2755"}
	endings   = []string{
		"exit 1", "exit 2", "exit 3", "exit 4", "exit 42", "exit 130", "exit 255", "exec false", "no-such-command 2>/dev/null",
		"kill -TERM $$", "kill -KILL $$", "kill -USR1 $$", "kill -PIPE $$", "ulimit -c 0; kill -SEGV $$", "exec >&- 2>&-; exit 0",
	}
)

// A generator writes a program. It remembers which names probably exist, so that most steps
// succeed. A step that fails is part of the test too: it must fail in every run.
type generator struct {
	*rand.Rand
	files []string
	dirs  []string
	lines []string
}

// generate returns the program of a seed. Root is the path that the project has in all runs, or "" if there is no such path.
func generate(seed uint64, root string) *program {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	p := &program{seed: seed, umask: pick(g, 0o022, 0o022, 0o002, 0o027, fs.FileMode(0o077))}
	g.project(p)
	g.environment(p)
	g.printInputs(p)
	linkTargets := []string{"notes.txt", "missing", "data/../notes.txt", "../outside"}
	if root != "" && g.useAbsolutePaths(seed, root) {
		linkTargets[3] = "missing" // a program with a path such as ../x gets no mount, so its absolute paths differ
	}
	for range 3 + g.IntN(10) {
		switch g.IntN(12) {
		case 0, 1, 2:
			g.hiddenStep()
		case 3:
			g.readIgnored(p)
		case 4:
			g.readEnvironment()
		default:
			g.step()
		}
	}
	// A link with ".." comes last. After a rename, a write through it could leave the project.
	// The dots are hidden, because Zorilla sends the parent directory if a job script names it.
	if g.oneIn(5) {
		g.try("ln -s %s %s", `$(printf "\56\56")/`+pick(g, linkTargets...), shellquote.Word("data/"+g.baseName()))
	}
	// Zorilla waits for background processes only after a success.
	switch g.IntN(4) {
	case 0:
		g.lines = append(g.lines, pick(g, endings...))
	case 1:
		g.writeInBackground()
	}
	p.body = strings.Join(g.lines, "\n") + "\n"
	p.project = append(p.project,
		projectFile{name: plainScript, mode: 0o644, text: "#!/bin/sh\n" + p.body},
		projectFile{name: jobScript, mode: 0o644, text: fmt.Sprintf("#!/bin/sh\n#SBATCH -o %s -e %s\n%s", jobStdout, jobStderr, p.body)})
	return p
}

func pick[T any](g *generator, from ...T) T { return from[g.IntN(len(from))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// project chooses the files that exist at the start.
func (g *generator) project(p *program) {
	p.project = []projectFile{
		{name: ".gitignore", mode: 0o644, text: "*.dat\n"},
		{name: "notes.txt", mode: 0o644, text: "notes\n"},
		{name: "data", mode: fs.ModeDir | 0o755},
		{name: "data/input.csv", mode: 0o644, text: "1,2\n3,4\n"},
	}
	for _, f := range []projectFile{
		{name: "private", mode: 0o600, text: "private\n"},
		{name: "shared", mode: 0o664, text: "shared\n"},
		{name: "frozen", mode: 0o444, text: "frozen\n"},
		{name: "helper", mode: 0o755, text: "#!/bin/sh\n"},
		{name: "nothing", mode: 0o644},
		{name: "empty", mode: fs.ModeDir | 0o750},
		{name: "data/deep", mode: fs.ModeDir | 0o755},
		{name: "latest", mode: fs.ModeSymlink, text: "data/input.csv"},
		{name: "dangling", mode: fs.ModeSymlink, text: "later"},
		{name: "twin.txt", same: "notes.txt"},
		{name: "local.dat", mode: 0o644, text: "speed = 2\n"},
		{name: "data/extra.dat", mode: 0o644, text: "size = 3\n"},
	} {
		if g.oneIn(3) {
			p.project = append(p.project, f)
		}
	}
	for _, f := range p.project[1:] {
		if f.mode.IsDir() {
			g.dirs = append(g.dirs, f.name)
			continue
		}
		g.files = append(g.files, f.name)
		if path.Ext(f.name) == ".dat" {
			p.ignored = append(p.ignored, f.name)
		}
	}
}

func (g *generator) baseName() string {
	if g.oneIn(4) {
		return pick(g, oddNames...)
	}
	return pick(g, plainNames...)
}

// newName returns a path that probably does not exist, and adds it to a list.
func (g *generator) newName(list *[]string) string {
	name := g.baseName()
	if len(g.dirs) > 0 && g.oneIn(3) {
		name = pick(g, g.dirs...) + "/" + name
	}
	*list = append(*list, name)
	return name
}

// oldName returns a path from a list.
func (g *generator) oldName(list []string) string {
	if len(list) == 0 {
		return g.baseName()
	}
	return pick(g, list...)
}

// take returns a path from a list, and forgets it with everything below it.
func (g *generator) take(list []string) string {
	name := g.oldName(list)
	gone := func(s string) bool { return within(name, s) }
	g.files = slices.DeleteFunc(g.files, gone)
	g.dirs = slices.DeleteFunc(g.dirs, gone)
	return name
}

// try adds a step that may fail. The message of the failed command is discarded, because it
// depends on the locale and on the name of the script.
func (g *generator) try(format string, args ...any) {
	command := fmt.Sprintf(format, args...)
	g.lines = append(g.lines, fmt.Sprintf("{ %s; } 2>/dev/null || echo step %d failed >&2", command, len(g.lines)+1))
}

// step adds one random step to the program.
func (g *generator) step() {
	text := fmt.Sprintf("text%d", len(g.lines)+1)
	file := func() string { return local(g.oldName(g.files)) }
	newFile := func() string { return local(g.newName(&g.files)) }
	switch g.IntN(26) {
	case 0, 1, 2:
		g.try("echo %s >%s", text, newFile())
	case 3:
		g.try("%s >%s", pick(g, "true", "seq 30000", "head -c 70000 /dev/zero", `printf 'no newline\0\377'`), newFile())
	case 4, 5:
		g.try("echo %s >>%s", text, file())
	case 6:
		g.try("%s >%s", pick(g, "true", "echo "+text, "echo NOTES"), file()) // NOTES keeps the size of notes.txt
	case 7:
		g.try("cp %s %s %s", pick(g, "-p", "-f"), file(), newFile())
	case 8:
		g.try("mv -fT %s %s", local(g.take(g.files)), newFile())
	case 9:
		g.try("mv -fT %s %s", local(g.take(g.files)), file())
	case 10:
		g.try("mv -fT %s %s", local(g.take(g.dirs)), local(g.newName(&g.dirs)))
	case 11, 12:
		g.try("rm -f %s", local(g.take(g.files)))
	case 13:
		g.try("%s %s", pick(g, "rm -rf", "rmdir"), local(g.take(g.dirs)))
	case 14:
		g.try("mkdir %s", local(g.newName(&g.dirs)))
	case 15:
		name := g.take(g.files)
		g.dirs = append(g.dirs, name)
		g.files = append(g.files, name+"/inner")
		g.try("rm -f %[1]s && mkdir %[1]s && echo %s >%[1]s/inner", local(name), text)
	case 16:
		name := g.take(g.dirs)
		g.files = append(g.files, name)
		g.try("rm -rf %[1]s && %s %[1]s", local(name), pick(g, "echo "+text+" >", "ln -s notes.txt"))
	case 17:
		g.try("ln -fT %s %s", file(), newFile())
	case 18:
		target := pick(g, shellquote.Word(g.oldName(g.files)), file(), local(g.oldName(g.dirs)), `"$PWD"/`+shellquote.Word(g.oldName(g.files)), "/no/such/file")
		g.try("ln -sfT -- %s %s", target, pick(g, newFile, newFile, file)())
	case 19:
		g.try("chmod -- %s %s", pick(g, fileModes...), file())
	case 20:
		g.try("chmod %s %s", pick(g, dirModes...), local(g.oldName(g.dirs)))
	case 21:
		g.try("%s %s", pick(g, "cat", "cksum <", "stat -c '%a %F'"), file())
	case 22:
		g.try("cat %s >>c.txt", file())
	case 23:
		g.lines = append(g.lines, fmt.Sprintf("echo %s %s", text, pick(g, ">/dev/stdout", ">/dev/stderr", ">>/dev/stdout", "| tee /dev/stderr")))
	case 24:
		g.lines = append(g.lines, pick(g, "echo "+text, "printf "+text, `printf '\r\0\377\n'`, "seq 20000")+pick(g, "", " >&2"))
	case 25:
		g.try("%s", pick(g, "umask", "cat", "mkfifo fifo", "touch notes.txt", "test -t 1", "test -p /dev/stdout"))
	}
}

// environment chooses the user's variables and time zone.
func (g *generator) environment(p *program) {
	p.env = []string{fmt.Sprint("STEPS=", g.IntN(2000)), "METHOD=" + pick(g, "fast", "rk4", "1e-3", ""), pathVariable + "=models/large v2"}
	if !g.oneIn(4) {
		p.env = append(p.env, "TZ="+pick(g, "Asia/Kolkata", "America/St_Johns", ":Europe/Amsterdam", "JST-9", "EST5EDT,M3.2.0,M11.1.0"))
	}
}

// readEnvironment adds a step whose result depends on an exported variable or on the time zone.
func (g *generator) readEnvironment() {
	command := pick(g,
		`echo "${STEPS:-10}"`, `echo $((STEPS + 1))`, `printenv STEPS`, `perl -le 'print $ENV{STEPS} // 10'`,
		`echo "${METHOD-unset}"`, `case $METHOD in fast) echo 1;; *) echo 2;; esac`, `echo "${`+pathVariable+`:-models}"`,
		`date -d @1720000000 '+%F %T %z'`, `date -d '2024-01-15 12:00' +%s`, `perl -le 'print scalar localtime 1720000000'`)
	if g.oneIn(2) {
		command += " >" + local(g.newName(&g.files))
	}
	g.try("%s", command)
}

// readIgnored adds a step that reads a file that git ignores. The other steps may use such a file too.
func (g *generator) readIgnored(p *program) {
	name := local(g.oldName(p.ignored))
	g.try("%s", pick(g,
		"cat "+name, "cat "+name+" >>c.txt", "wc -c <"+name, "sort "+name, "grep -c = "+name, "awk '{n += $3} END {print n}' "+name,
		"if [ -e "+name+" ]; then echo found; else echo default; fi", "f="+name+`; cat "$f"`, "while read -r line; do echo $line; done <"+name,
		"cat ./*.dat data/*.dat", `for f in data/*.dat; do wc -l "$f"; done`))
}

// useAbsolutePaths adds steps that name the project's path or record it. They have their own random numbers, so that the
// other steps of a seed are the same without them. It reports whether they need the mount.
func (g *generator) useAbsolutePaths(seed uint64, root string) bool {
	in := func(name string) string { return shellquote.Word(path.Join(root, name)) }
	steps := []string{
		"cat " + in("data/input.csv"),
		"echo changed >>notes.txt; cat " + in("notes.txt"),
		"echo absolute >" + in("absolute.txt") + "; cat absolute.txt",
		"echo 7,8 >>" + in("data/input.csv"),
		"cd " + in("."),
		"(cd " + in("data") + " && wc -l input.csv >count.txt)",
		`echo "$PWD/model.bin" >where.txt`,
		"realpath data/input.csv >where.txt",
		`test ! -e where.txt || cat "$(cat where.txt)"; realpath notes.txt >where.txt`, // a second run uses the path of the first
		"pwd -P",
	}

	random := rand.New(rand.NewPCG(seed, 3))
	count := []int{0, 0, 0, 1, 1, 2}[random.IntN(6)]
	hasIgnored := slices.ContainsFunc(g.files, func(name string) bool { return path.Ext(name) == ".dat" })
	for range count {
		step := steps[random.IntN(len(steps))]
		if hasIgnored && strings.HasPrefix(step, "cd ") { // the mount would hide an unsent file, so the local site omits it
			continue
		}
		g.try("%s", step)
	}
	if count == 0 && random.IntN(8) == 0 {
		g.try("cat %s; %s", in("data/input.csv"), unmountableCommand)
	}
	return count > 0
}

// writeInBackground adds a process that outlives the program. It is the last step, and has its own file, so that the
// result does not depend on timing.
func (g *generator) writeInBackground() {
	g.lines = append(g.lines, pick(g,
		`bash -c 'seq 20000 > >(sleep 0.05; gzip -n >late.gz)'`,
		`bash -c 'seq 3 | tee >(sleep 0.05; cksum >late.sum) >/dev/null'`,
		`bash -c 'exec > >(sleep 0.05; tee late.log) 2>&1; echo logged'`,
		`{ sleep 0.05; echo late >late.txt; } &`,
		`{ echo early; sleep 0.05; echo late; } >late.txt 2>&1 &`,
		`{ sleep 0.05; echo late; } &`))
}

// printInputs adds a step that shows the state of the project, and thus what an earlier task has left there.
func (g *generator) printInputs(p *program) {
	files := slices.DeleteFunc(slices.Clone(g.files), func(name string) bool { return slices.Contains(p.ignored, name) })
	g.try(`stat -c '%%n %%a %%F' %s %[2]s; ls -A -I '*.dat' data; cat %[2]s`, strings.Join(g.dirs, " "), strings.Join(files, " "))
}

// mapScript changes the first byte of a file through a shared mapping, after it has closed the file.
var mapScript = fmt.Sprintf(`open F, "+<", shift or exit 1; -s F or exit 1; $at = syscall(%d, 0, 1, 3, 1, fileno F, 0); close F; `+
	`pipe R, W; syswrite W, "M"; exit(syscall(%d, fileno R, $at, 1) != 1)`, syscall.SYS_MMAP, syscall.SYS_READ)

// hiddenStep adds a step that is hard to follow for inotify, an overlayfs mount or a comparison of file times.
func (g *generator) hiddenStep() {
	text := fmt.Sprintf("text%d", len(g.lines)+1)
	file := local(g.oldName(g.files))
	dir := local(g.oldName(g.dirs))
	switch g.IntN(11) {
	case 0:
		g.try("test -f %[1]s && ln -L %[1]s second-name && echo %s >>second-name; rm second-name", file, text)
	case 1: // the temporary directory may be on another file system
		g.try(`test -f %[1]s && { f=$(mktemp -u); ln -L %[1]s "$f" || ln -s "$PWD"/%[1]s "$f"; echo %s >>"$f"; rm "$f"; }`, file, text)
	case 2:
		g.try("test -f %[1]s && perl -e %s %[1]s", file, shellquote.Word(mapScript))
	case 3:
		g.try("%s %s", pick(g, "truncate -c -s 2", "truncate -c -s 5000", `perl -e 'exit !truncate shift, 1'`), file)
	case 4, 5:
		g.try(`test -f %[1]s && f=$(stat -Lc %%y %[1]s) && printf X 1<>%[1]s && touch -d "$f" %[1]s`, file)
	case 6:
		g.try("test -f %[1]s && %s%[1]s", file, pick(g, "true >>", "true <>", "touch "))
	case 7:
		name := g.take(g.dirs)
		g.dirs = append(g.dirs, name)
		g.try("rm -rf %[1]s && mkdir %[1]s%s", local(name), pick(g, "", " && echo 5,6 >"+local(name+"/input.csv")))
	case 8:
		g.try("test -d %[1]s && mv -T %[1]s moved && { echo %s >>moved/input.csv; mv -T moved %[1]s; }", dir, text)
	case 9:
		g.try("mv -T %[1]s moved && { mv -T %[2]s %[1]s; mv -T moved %[2]s; }", file, local(g.oldName(g.files)))
	case 10:
		g.try("f=$(stat -Lc %%a %[1]s) && chmod 700 %[1]s && { echo %s >%[1]s/inner; chmod $f %[1]s; }", dir, text)
	}
}

// local returns a shell argument that no command can mistake for a flag.
func local(name string) string { return shellquote.Word("./" + name) }

// within reports whether name is dir or a path below it.
func within(dir, name string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }

// ignoreResults makes git ignore every file that the program creates.
func (p *program) ignoreResults() {
	rules := "*\n"
	for _, f := range p.project {
		if !slices.Contains(p.ignored, f.name) {
			rules += "!/" + f.name + "\n"
		}
	}
	p.project[0].text = rules
}

// withVariables returns a command that runs argv with the user's variables.
func (p *program) withVariables(argv []string) []string {
	return slices.Concat([]string{"env"}, p.env, argv)
}

// create makes the project in a new directory, without the files that are named in omit.
func (p *program) create(dir string, omit []string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for _, f := range p.project {
		if slices.Contains(omit, f.name) {
			continue
		}
		if err := f.create(dir); err != nil {
			return err
		}
	}
	return nil
}

func (f projectFile) create(dir string) (err error) {
	name := filepath.Join(dir, f.name)
	switch {
	case f.same != "":
		return os.Link(filepath.Join(dir, f.same), name)
	case f.mode&fs.ModeSymlink != 0:
		return os.Symlink(f.text, name)
	case f.mode.IsDir():
		err = os.Mkdir(name, 0o700)
	default:
		err = os.WriteFile(name, []byte(f.text), 0o600)
	}
	if err != nil {
		return err
	}
	return os.Chmod(name, f.mode.Perm())
}

// String lists the project and the program.
func (p *program) String() string {
	var names []string
	for _, f := range p.project {
		names = append(names, f.name)
	}
	return fmt.Sprintf("# project: %s\nexport %s\numask %03o\n%s", strings.Join(names, " "), shellquote.Join(p.env), uint32(p.umask), p.body)
}
