package format

import (
	"cmp"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// condaPackages maps programs to the conda packages that provide them, where the names differ or the channel
// is not conda-forge.
var condaPackages = map[string]string{
	"R": "r-base", "Rscript": "r-base",
	"mpirun": "openmpi", "mpiexec": "openmpi", "mpicc": "openmpi",
	"node": "nodejs", "npm": "nodejs", "npx": "nodejs",
	"java": "openjdk", "javac": "openjdk", "mvn": "maven",
	"python3": "python", "pip3": "pip", "ipython3": "ipython",
	"cc": "c-compiler", "c++": "cxx-compiler", "g++": "gxx", "nvcc": "cuda-nvcc",
	"cargo": "rust", "rustc": "rust", "runghc": "ghc", "tclsh": "tk", "octave-cli": "octave",
	"convert": "imagemagick", "magick": "imagemagick", "ffprobe": "ffmpeg", "dot": "graphviz", "gs": "ghostscript",
	"awk": "gawk", "sqlite3": "sqlite", "psql": "postgresql", "gmx": "gromacs", "lmp": "lammps", "torchrun": "pytorch",
	"samtools": "bioconda::samtools", "bcftools": "bioconda::bcftools", "bedtools": "bioconda::bedtools",
	"bwa": "bioconda::bwa", "bowtie2": "bioconda::bowtie2", "minimap2": "bioconda::minimap2",
	"blastn": "bioconda::blast", "blastp": "bioconda::blast", "fastqc": "bioconda::fastqc",
	"snakemake": "bioconda::snakemake", "nextflow": "bioconda::nextflow",
}

var (
	// plainName matches the names that are valid for a conda package, and safe to copy into a shell command.
	plainName = lazyregexp.New(`^[a-z0-9][a-z0-9_.+-]{0,63}$`)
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

// WithHint returns the hint that suggests --with for a missing program. The name of the program may be empty, and
// may come from a site.
func WithHint(program string) string {
	if program == "bash" {
		return "write the command for sh, or install bash from a conda package: add --with bash"
	}
	if program == "sh" { // no conda package has this name
		return "run the program without a shell, or use a host that has one"
	}
	if name := condaPackages[program]; name != "" {
		return "to install it from a conda package, add --with " + name
	}
	if m := versioned.FindStringSubmatch(program); m != nil {
		return "to install it from a conda package, add --with " + m[1] + "=" + m[2]
	}
	name := strings.ToLower(program)
	if !plainName.MatchString(name) {
		name = "NAME"
	}
	return "if a conda package provides it, add --with " + name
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
