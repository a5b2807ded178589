package executor

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxKeptBytes limits the copies in a [keptInputs]. They also take at most a quarter of the free disk space.
const maxKeptBytes = 64 << 30

// keptInputs holds copies of the own inputs that several tasks of a job have, so that later batches need not download
// them again. See [sweep.KeptDir]. It is safe for concurrent use.
type keptInputs struct {
	dir  string       // the parent of KeptDir
	seen staging.Seen // finds and verifies the chunks in the copies

	mu     sync.Mutex
	copies []keptCopy // the least recently used first
	bytes  int64
}

type keptCopy struct {
	name  string
	bytes int64
}

// place returns the path at which an entry of a batch stays. The batch is downloaded to batchDir.
func (k *keptInputs) place(batchDir, name string) string {
	if strings.HasPrefix(name, sweep.KeptDir+"/") {
		return filepath.Join(k.dir, name)
	}
	return filepath.Join(batchDir, name)
}

// adopt takes the new copies from a downloaded batch, and removes old ones that exceed the limit. Free is the free disk
// space in bytes.
func (k *keptInputs) adopt(batchDir string, free int64) error {
	from := filepath.Join(batchDir, sweep.KeptDir)
	to := filepath.Join(k.dir, sweep.KeptDir)
	list, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, os.MkdirAll(to, 0o700)); err != nil {
		return err
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range list {
		c := keptCopy{name: d.Name()}
		if i := slices.IndexFunc(k.copies, func(old keptCopy) bool { return old.name == c.name }); i >= 0 {
			c = k.copies[i]
			k.copies = append(slices.Delete(k.copies, i, i+1), c)
			continue
		}
		if err := os.Rename(filepath.Join(from, c.name), filepath.Join(to, c.name)); err != nil {
			return err
		}
		c.bytes = treeBytes(filepath.Join(to, c.name))
		k.copies = append(k.copies, c)
		k.bytes = k.bytes + c.bytes
	}

	limit := min(maxKeptBytes, (max(free, 0)+k.bytes)/4)
	for k.bytes > limit {
		oldest := k.copies[0]
		k.copies = k.copies[1:]
		k.bytes = k.bytes - oldest.bytes
		if err := disk.Remove(filepath.Join(to, oldest.name)); err != nil {
			return err
		}
	}
	return disk.Remove(from)
}

// treeBytes returns the total size of the readable files below dir.
func treeBytes(dir string) (n int64) {
	fs.WalkDir(os.DirFS(dir), ".", func(_ string, d fs.DirEntry, err error) error { //nolint:errcheck // the function returns no error
		if err != nil || d.IsDir() {
			return nil
		}
		if info, err := d.Info(); err == nil {
			n += info.Size()
		}
		return nil
	})
	return n
}
