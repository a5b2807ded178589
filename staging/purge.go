package staging

import (
	"context"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TreeMarker is the name of the marker in a directory of [Store.ReadOnlyTree]; see [WriteMarker].
const TreeMarker = ".zorilla-oldest"

// WriteMarker creates a file with the modification time of the oldest among some inputs, in nanoseconds since 1970.
//
// Some sites purge their scratch space by that time, which inputs keep. A purge that takes one of the inputs then takes the
// marker too. No program sees the marker, so its absence tells a purge from a program that has removed its inputs.
func WriteMarker(path string, oldest int64) error {
	if err := os.WriteFile(path, []byte("zorilla\n"), 0o600); err != nil {
		return err
	}
	_ = os.Chtimes(path, time.Now(), time.Unix(0, oldest)) // where times cannot be set, the inputs are new too
	return nil
}

// OldestTime returns the earliest modification time that a file of the inputs gets, or the present time. It returns 0 if
// there is no such file.
func (in *Inputs) OldestTime(ctx context.Context) (int64, error) {
	return in.Store.oldestTime(ctx, in.Set, in.RenewedAt, in.Contains)
}

func (s *Store) oldestTime(ctx context.Context, set Name, renewedAt int64, wanted func(*wire.File) bool) (oldest int64, err error) {
	manifests, err := openInputs(ctx, set, s.lists)
	if err != nil {
		return 0, err
	}

	policy := renewedPolicy(renewedAt)
	for {
		next, err := manifests.next(ctx)
		if next == nil {
			return oldest, err
		}
		for i := range next.files {
			f := &next.files[i]
			if f.Mode&(wire.ModeDir|wire.ModeLink) != 0 || !wanted(f) {
				continue
			}
			if modified := policy.FileTime(next.time(i)); oldest == 0 || modified < oldest {
				oldest = modified
			}
		}
	}
}
