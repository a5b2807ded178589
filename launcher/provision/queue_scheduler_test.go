package provision

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestSchedulerNoticesSlowAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &scheduler{site: new(sites.Site), ending: func() bool { return true }} // no warning is emitted
		answerAfter := func(delay time.Duration) (noticed bool) {
			answered := s.expectAnswer(t.Context())
			<-time.After(delay)
			answered()
			<-time.After(2 * slowAnswer)
			return s.reportedSilence.Load()
		}

		if answerAfter(slowAnswer - time.Second) {
			t.Error("an answer in time counts as silence")
		}
		if !answerAfter(slowAnswer + time.Second) {
			t.Error("a late answer does not count as silence")
		}
	})
}
