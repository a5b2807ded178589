package cloud

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestOnlyYesIsConsent(t *testing.T) {
	for _, c := range []struct {
		answer string
		err    error
		agreed bool
	}{{"yes", nil, true}, {" Y", nil, true}, {"", nil, false}, {"no", nil, false}, {"yes but", nil, false}, {"y", errors.New("withdrawn"), false}} {
		s := new(Account).NewRenter(Options{Request: &sites.PilotRequest{Site: &sites.Site{Name: "sky"}}})
		s.Gat.Ask = func(_ context.Context, _, question string, _ bool) (string, error) {
			if !strings.Contains(question, "$5.00") {
				t.Errorf("the question does not state the cap: %s", question)
			}
			return c.answer, c.err
		}
		if err := s.consent(t.Context(), 5*iaas.Dollar, quote{Quote: budget.Quote{Types: make([]budget.Type, 1)}}); (err == nil) != c.agreed {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestConsentCoversAddedInstances(t *testing.T) {
	for grows, want := range map[bool]int{false: 1, true: 32} {
		account := &Account{Job: sites.SessionNeeds(sites.Size{})}
		s := account.NewRenter(Options{Request: &sites.PilotRequest{Site: &sites.Site{Name: "sky"}}, Largest: budget.Size{Instances: 64, Workers: 64}})
		s.offer.config = budget.Config{
			Types:     []budget.Type{{Name: "small", Cores: 2, Workers: 2, Hourly: iaas.Cent}},
			Instances: 1,
			Lifetime:  time.Hour,
			Grows:     grows,
		}

		q, err := s.quoteLargest(100 * iaas.Dollar)
		if err != nil || q.Count != want {
			t.Errorf("with Grows %v, the user is asked about %d instances, want %d; error %v", grows, q.Count, want, err)
		}
	}
}
