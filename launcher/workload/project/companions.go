package project

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// indexExtensions are the extensions of index files, which programs open next to a file that they were given.
// The extension is appended to the name of that file (x.bam.bai), or replaces its extension (x.bai).
var indexExtensions = []string{
	".fai", ".gzi", ".dict", ".bai", ".crai", ".csi", ".tbi", ".idx", ".index", // sequences and tables
	".amb", ".ann", ".bwt", ".pac", ".sa", ".alt", ".0123", ".64", ".bt2", ".bt2l", ".ht2", // aligners
	".nhr", ".nin", ".nsq", ".phr", ".pin", ".psq", ".h3f", ".h3i", ".h3m", ".h3p", ".bim", ".fam", // BLAST, HMMER, PLINK
	".shx", ".dbf", ".prj", ".cpg", ".ovr", ".tfw", ".hdr", ".bval", ".bvec", // maps and images
}

// IsIndex reports whether a file has the extension of an index file.
func IsIndex(name string) bool { return slices.Contains(indexExtensions, filepath.Ext(name)) }

// databaseSuffixes are added to the name of an SQLite database for its uncommitted and newest data.
var databaseSuffixes = []string{"-wal", "-shm", "-journal"}

// maxCompanion is the size in bytes up to which a file is sent along with a file in the command merely
// because its name extends that file's name. A larger file may well be an unrelated copy, such as x.tar.gz
// for x.tar.
const maxCompanion = 64 << 20

// companions returns the files whose names a program is likely to derive from a path in its command. For
// an existing file these are its index files. Any other path may be a common prefix, such as ref/g for
// ref/g.fa and ref/g.1.bt2. The result never includes private files, such as keys.
func (i *inspector) companions(file string) (list []string) {
	info, err := os.Stat(file)
	isPrefix := err != nil
	if !isPrefix && info.IsDir() {
		return nil
	}
	if !isPrefix && command.IsJarName(file) { // the caches of build tools have checksums beside their jars
		return nil
	}

	dir := filepath.Dir(file)
	base := filepath.Base(file)
	stem := base // how the names of all companions begin
	if dot := strings.LastIndexByte(base, '.'); !isPrefix && dot > 0 {
		stem = base[:dot+1]
	}

	names := i.listing(dir)
	first, _ := slices.BinarySearch(names, stem)
	for _, name := range names[first:] {
		if !strings.HasPrefix(name, stem) {
			break
		}

		suffix, extends := strings.CutPrefix(name, base)
		ext := filepath.Ext(name)
		isIndex := IsIndex(name)
		limited := false
		switch {
		case name == base:
			continue
		case isPrefix && strings.ContainsAny(name[len(base)-1:len(base)+1], "._-"): // the name continues the prefix at a separator, so send it
		case isPrefix:
			continue
		case extends && slices.Contains(databaseSuffixes, suffix): // send the files that complete a database
		case extends && suffix[0] == '.':
			limited = !isIndex
		case !isIndex || name != stem+ext[1:]:
			continue
		}

		other := filepath.Join(dir, name)
		info, err := os.Stat(other)
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		if limited && info.Size() > maxCompanion {
			continue
		}

		_, err = os.Readlink(other)
		linksToRestricted := err == nil && i.isRestricted(Real(other))
		isForbidden := isPrivate(dir, fs.FileInfoToDirEntry(info)) || linksToRestricted || i.untrusted.Leaves(other)
		if !isForbidden && canRead(other) {
			list = append(list, other)
		}
	}
	return list
}
