package format

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// condaPackages maps programs to the conda packages that provide them, where the names differ or the channel
// is not conda-forge.
var condaPackages = map[string]string{
	"R": "r-base", "Rscript": "r-base",
	"mpirun": "openmpi", "mpiexec": "openmpi", "mpicc": "openmpi",
	"node": "nodejs", "npm": "nodejs", "npx": "nodejs",
	"java": "openjdk", "javac": "openjdk",
	"python3": "python", "pip3": "pip", "ipython3": "ipython",
	"cc": "c-compiler", "c++": "cxx-compiler", "g++": "gxx", "nvcc": "cuda-nvcc",
	"cargo": "rust", "rustc": "rust", "runghc": "ghc", "tclsh": "tk", "octave-cli": "octave",
	"convert": "imagemagick", "magick": "imagemagick", "ffprobe": "ffmpeg", "dot": "graphviz", "gs": "ghostscript",
	"awk": "gawk", "sqlite3": "sqlite", "psql": "postgresql", "gmx": "gromacs", "lmp": "lammps", "torchrun": "pytorch",
	"iverilog": "iverilog", "vvp": "iverilog",
	"samtools": "bioconda::samtools", "bcftools": "bioconda::bcftools", "bedtools": "bioconda::bedtools",
	"bwa": "bioconda::bwa", "bowtie2": "bioconda::bowtie2", "minimap2": "bioconda::minimap2",
	"blastn": "bioconda::blast", "blastp": "bioconda::blast", "fastqc": "bioconda::fastqc",
	"snakemake": "bioconda::snakemake", "nextflow": "bioconda::nextflow",
}

// sameNamed lists the programs that are in a package of conda-forge with the same name.
var sameNamed = strings.Fields(`python pip ipython julia ruby perl lua php octave gnuplot deno zsh tcsh go make cmake ninja gcc gfortran clang
	git jq ffmpeg curl wget parallel pandoc quarto zstd pigz xz unzip zip rsync sed grep bc pytest jupyter papermill uv poetry pixi`)

// javaCommands maps the build tools of the JVM to a hint that runs their projects without them. On a host such a tool
// would have to download its plugins and the project's libraries.
var javaCommands = map[string]string{
	"mvn":    `build on your machine with mvn package dependency:copy-dependencies, then in the directory of the module use the command java -cp 'target/classes:target/dependency/*' MAIN_CLASS`,
	"gradle": `build on your machine with gradle installDist, then use the command java -cp 'build/install/NAME/lib/*' MAIN_CLASS`,
	"sbt":    `use the command java -cp "$(sbt --error 'export Runtime/fullClasspath')" MAIN_CLASS, which builds on your machine`,
	"lein":   `use the command java -cp "$(lein classpath)" clojure.main -m NAMESPACE, which needs lein only on your machine`,
}

// IsJavaBuildTool reports whether [WithHint] replaces a program with a java command.
func IsJavaBuildTool(program string) bool { return javaCommands[program] != "" }

var (
	// versioned matches the name of an interpreter that includes its version.
	versioned = lazyregexp.New(`^(python|lua)(\d\.\d+)$`)
	// notFound matches the messages of bash, dash, zsh and env about a missing program.
	notFound = lazyregexp.New(`command not found: (\S+)$|([^\s:]+): (?:command )?not found$|env: \W*?([\w.+-]+)\W*: No such file`)
)

// NotOnPath says that a host lacks a program. The user may never have typed bash, so it also says what needs that.
func NotOnPath(program string) string {
	if program == "bash" {
		return "there is no bash on the PATH, and sh cannot run a command with bash syntax, such as source, [[ ]] or {1..3}"
	}
	return "there is no " + program + " on the PATH"
}

// WithHint returns the hint for a missing program, which usually suggests --with. It names only packages that
// are known to exist. The name of the program may be empty, and may come from a site.
func WithHint(program string) string {
	if program == "bash" {
		return "write the command for sh, or install bash from a conda package: add --with bash"
	}
	if program == "sh" { // no conda package has this name
		return "run the program without a shell, or use a host that has one"
	}
	if text := javaCommands[program]; text != "" {
		return text
	}
	if name := CondaPackage(program); name != "" {
		return "to install it from a conda package, add --with " + name
	}
	return "if a conda package provides it, add --with NAME"
}

// CondaPackage returns the value of --with that provides a program, or "" if none is known.
func CondaPackage(program string) string {
	if slices.Contains(sameNamed, program) {
		return program
	}
	if m := versioned.FindStringSubmatch(program); m != nil {
		return m[1] + "=" + m[2]
	}
	return condaPackages[program]
}

// ProgramNotFound returns the name of the missing program that a shell reports in a line of its standard error.
// It returns "" for any other line.
func ProgramNotFound(line string) string {
	m := notFound.FindStringSubmatch(line)
	if m == nil {
		return ""
	}
	program := cmp.Or(m[1:]...)
	if strings.Contains(program, "/") && !path.IsAbs(program) {
		return "" // a file of the project, which no package provides
	}
	return path.Base(program)
}
