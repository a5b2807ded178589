package progress_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/progress"
)

func TestOnlySlowStepsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []progress.Update
		ctx := progress.WithReporter(t.Context(), func(u progress.Update) { got = append(got, u) })
		progress.Start(ctx, "fast", 10).End()

		step := progress.Start(progress.ForSite(ctx, "lab"), "slow", 10)
		step.Add(4, 0)
		<-time.After(progress.Delay + time.Millisecond)
		step.Add(8, 2)
		step.End()

		want := []progress.Update{
			{Step: "slow", Site: "lab", Done: 4, Total: 10},
			{Step: "slow", Site: "lab", Done: 12, Total: 12, Finished: true},
		}
		if !slices.Equal(got, want) {
			t.Errorf("updates = %+v, want %+v", got, want)
		}
	})
}
