package sessiondir

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// This file reads a directory that "zorilla attach" has fetched from an untrusted host. It contains a copy of the
// directory that [Results.Park] returns, or copies of the directories that [Dir.Finished] links to.

// endsName is the file in a directory of parked results that describes how their tasks ended. Each line is a
// [wire.TaskNumber] in JSON, and replaces earlier lines for the same task.
const endsName = "tasks.jsonl"

// DeliveredName is an empty file among the results of a task or worker. It means that they are incomplete, because the
// pilot has removed files after it delivered them to the output directory at its site.
const DeliveredName = ".zorilla-delivered"

// WasDelivered reports whether a directory with the results of a task or worker has the file [DeliveredName].
func WasDelivered(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, DeliveredName))
	return err == nil
}

// appendEnds records in a directory of parked results how tasks ended.
func appendEnds(place string, list []wire.TaskNumber) error {
	lines := []byte("\n") // an earlier write may have ended within a line
	for _, t := range list {
		line, _ := json.Marshal(t) // t has only numbers
		lines = append(append(lines, line...), '\n')
	}
	f, err := os.OpenFile(filepath.Join(place, endsName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Close())
}

// FetchedTasks returns the tasks in a fetched directory, by the paths of their results. A path does not exist if
// its task has no output.
func FetchedTasks(fetched string) map[string]wire.TaskNumber {
	found := make(map[string]wire.TaskNumber)
	for _, place := range subdirs(fetched, placePrefix) {
		f, err := disk.OpenRegular(filepath.Join(place, endsName))
		if err != nil {
			continue
		}
		for lines := bufio.NewScanner(f); len(found) < wire.MaxTasks && lines.Scan(); {
			var t wire.TaskNumber
			if json.Unmarshal(lines.Bytes(), &t) == nil {
				found[filepath.Join(place, taskName(t))] = t
			}
		}
		f.Close()
	}
	return found
}

// FetchedWorkers returns the paths of the workers' results in a fetched directory.
func FetchedWorkers(fetched string) map[wire.Attempt]string {
	dirs := subdirs(fetched, FinishedPrefix)
	for _, place := range subdirs(fetched, placePrefix) {
		dirs = append(dirs, subdirs(place, "")...)
	}

	found := make(map[wire.Attempt]string)
	for _, dir := range dirs {
		var a wire.Attempt
		name := strings.TrimPrefix(filepath.Base(dir), FinishedPrefix)
		if _, err := fmt.Sscanf(name, workerFormat, &a.Rank, &a.Attempt); err == nil {
			found[a] = dir
		}
	}
	return found
}

// RemoveEmptyFetched removes a fetched directory if it has no more results, and reports whether it did.
func RemoveEmptyFetched(fetched string) bool {
	for _, place := range subdirs(fetched, placePrefix) {
		if len(subdirs(place, "")) == 0 {
			os.Remove(filepath.Join(place, endsName))
			os.Remove(place)
		}
	}
	return os.Remove(fetched) == nil
}

// subdirs returns the paths of the directories in dir whose names begin with prefix.
func subdirs(dir, prefix string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), prefix) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}
