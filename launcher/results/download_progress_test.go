package results

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/progress"
)

func TestLargeDownloadsAreOneStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = minReportedSet
		var got []progress.Update
		all := &downloads{report: func(u progress.Update) {
			u.Step = ""
			got = append(got, u)
		}}
		small := download{all: all}
		failed := download{all: all}
		large := download{all: all}
		small.update(1, size-1)
		failed.update(10, size)
		large.update(100, size)
		large.update(200, size)
		<-time.After(progress.Delay + time.Millisecond)
		failed.end()
		large.update(size, size)
		large.end()
		small.end()
		want := []progress.Update{{Done: 210, Total: 2 * size}, {Done: size + 10, Total: size + 10, Finished: true}}
		if !slices.Equal(got, want) {
			t.Errorf("updates = %+v, want %+v", got, want)
		}
	})
}
