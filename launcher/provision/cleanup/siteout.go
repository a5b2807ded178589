package cleanup

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A SiteOut adds results to the directory of "--out SITE:/PATH" over a login, because an ended run has no hub. Unlike a
// hub it does not withhold code, so it must not get the results of another site. It is safe for concurrent use.
type SiteOut struct {
	Path sites.Path

	run   *record.Dir
	site  *gat.Site
	host  *host.Host
	modes disk.UmaskChange

	mu sync.Mutex // all uploads use the same temporary directory
}

// OpenSiteOut logs in to the site that has the output directory of an ended run. The caller must close the result.
func OpenSiteOut(ctx context.Context, o Options, info record.RunInfo, umask disk.Umask) (*SiteOut, error) {
	state, err := o.open()
	if err != nil {
		return nil, err
	}
	owner, err := state.Run(info.Owner())
	if err != nil {
		return nil, err
	}

	ledger, err := owner.ReadLedger() // the readable part may suffice
	all := ledger.All()
	i := slices.IndexFunc(all, func(m record.Resource) bool { return m.Kind == record.KindOut && m.Details.Out == info.Header.Out })
	if i < 0 {
		return nil, cmp.Or(err, errors.New("the run's ledger does not list its output directory"))
	}
	at := sites.Path{Site: all[i].Site, Path: all[i].Details.Path}

	run, err := state.Adopt(info.Header.Run)
	if err != nil {
		return nil, err
	}
	site, err := logIn(ctx, o, run, at.Site, inventoryOf(ledger).logins[at.Site])
	if err != nil {
		run.Close()
		return nil, gat.AtSite(at.Site, err)
	}

	h := &host.Host{Name: at.Site, Gat: site}
	if site.Kind().Queue != "" {
		h.Gat = site.Head()
	}
	s := &SiteOut{Path: at, run: run, site: site, host: h}
	s.modes = disk.UmaskChange{From: umask, To: s.readUmask(ctx)}
	return s, nil
}

// readUmask returns the umask that the hub has used, which the mode of the run's mark shows. Without a mark it is 077.
func (s *SiteOut) readUmask(ctx context.Context) disk.Umask {
	ctx, cancel := s.host.Gat.WithTimeout(ctx)
	defer cancel()
	out, err := s.host.Script(ctx, `ls -ld "$1/runs/$2"`, nil, s.Path.Path, s.run.Name)
	_, mode, _ := strings.Cut(string(out), "drwx")
	if err != nil || len(mode) < 6 {
		return disk.NewUmask(0o077)
	}

	var bits fs.FileMode
	for i, letter := range mode[:6] {
		if strings.ContainsRune("-ST", letter) {
			bits |= 0o040 >> i
		}
	}
	return disk.NewUmask(bits)
}

// Close logs out.
func (s *SiteOut) Close() {
	if s.host.Gat != s.site {
		s.host.Gat.Close()
	}
	s.site.Close()
	s.run.Close()
}

// putScript replaces the entry $2 of the directory $1 with the entry "new" of the archive on stdin. As for a hub, the
// directory must be empty or have the mark of the run $3. The archive must end with the entry "complete", because tar
// accepts one that was cut between two files.
const putScript = `umask "$4" && cd "$1" || exit
[ -d "runs/$3" ] || [ -z "$(ls -A)" ] || { echo "the directory no longer belongs to run $3" >&2; exit 1; }
mkdir .zorilla-part 2>/dev/null
[ ! -h .zorilla-part ] && [ -O .zorilla-part ] || { echo "$1/.zorilla-part is not your own directory" >&2; exit 1; }
part=$PWD/.zorilla-part/attach
flush() { sync -f . 2>/dev/null || sync; }
put() {
	mkdir -p "runs/$3" "$part" && (cd "$part" && tar -xof -) && [ -e "$part/complete" ] || return
	[ -f "$part/new" ] || (mkdir -p "$part/new" && cd "$part/new" && : >>stdout && : >>stderr) || return
	flush
	[ ! -d "$2" ] || mv "$2" "$part/old" || return
	mv "$part/new" "$2" && flush
}
gat_remove "$part" </dev/null
put "$@"
status=$?
gat_remove "$part" </dev/null
rmdir .zorilla-part 2>/dev/null
exit $status`

// Put durably replaces an entry of the directory. Files maps paths in that entry to files and directories on this
// machine; "." is the entry itself. An entry that is not a file becomes a directory with at least stdout and stderr.
func (s *SiteOut) Put(ctx context.Context, name string, files map[string]string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	ctx, watchdog := host.WithWatchdog(ctx, timeout, timeout)
	defer watchdog.Stop()
	watchdog.Extend(s.host.Gat.Timeout(), s.host.Gat.Connected)

	write := func(archive *tar.Writer) error {
		for to, from := range files {
			if err := addPath(archive, from, path.Join("new", to), s.modes); err != nil {
				return err
			}
		}
		return archive.WriteHeader(&tar.Header{Name: "complete", Mode: 0o600})
	}
	err := pipeArchive(ctx, write, func(archive io.Reader) error {
		stdin := watchedReader{archive, func() { gat.NoteProgress(ctx) }}
		_, err := s.host.Script(ctx, gat.RemoveScript+putScript, stdin, s.Path.Path, name, s.run.Name, s.modes.To.String())
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot write to %v: %w", s.Path, err)
	}
	return nil
}

// addPath adds a file, link or directory to an archive, under the given name.
func addPath(archive *tar.Writer, file, name string, modes disk.UmaskChange) error {
	root, err := os.OpenRoot(filepath.Dir(file))
	if err != nil {
		return err
	}
	defer root.Close()

	base := filepath.Base(file)
	if info, err := root.Lstat(base); err == nil && info.IsDir() {
		return addTree(archive, root, base, name, modes)
	}
	return addEntry(archive, root, base, name, modes)
}
