package held

import (
	"errors"
	"fmt"
	"os"

	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// pilotCheckpointPrefix begins the names of the directories in which pilots hold checkpoints.
const pilotCheckpointPrefix = DirPrefix + "checkpoint-pilot-"

// PilotCheckpoints returns the paths of the records of the checkpoints that pilots hold in a session's directory.
func PilotCheckpoints(sessionDir string) []string {
	return glob(sessionDir, pilotCheckpointPrefix+"*/"+replica.RecordPrefix+"*")
}

// OwnDisk returns the place for the checkpoints of a pilot in the session's directory on its host.
func OwnDisk(site, sessionDir string) *replica.PilotDisk {
	newDir := func(int64) (string, error) { return os.MkdirTemp(sessionDir, pilotCheckpointPrefix) }
	return &replica.PilotDisk{Site: site, NewDir: newDir}
}

// SharedDisk is like [OwnDisk], for the session's directory on a shared file system. A checkpoint must fit like a [Copy].
func SharedDisk(site, sessionDir string, limit int64) *replica.PilotDisk {
	newDir := func(size int64) (string, error) {
		if err := disk.CheckDir(sessionDir); err != nil {
			return "", err
		}
		free, err := disk.Free(sessionDir)
		if err != nil {
			return "", err
		}
		if size > free/2 {
			return "", fmt.Errorf("%w in %s", disk.ErrFull, sessionDir)
		}

		dir, err := os.MkdirTemp(sessionDir, pilotCheckpointPrefix)
		if err != nil {
			return "", err
		}
		if err := NewClaim(dir, limit).Reserve(size); err != nil {
			return "", errors.Join(err, os.Remove(dir))
		}
		return dir, nil
	}
	return &replica.PilotDisk{Site: site, NewDir: newDir, IsShared: true}
}
