package k8s_test

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
)

// The texts are those of sccadmission/admission.go and user/mustrunasrange.go in openshift/apiserver-library-go.
func TestOpenShiftAssignsUser(t *testing.T) {
	refusal := `Error creating: pods "zorilla-q7m7w" is forbidden: unable to validate against any security context constraint: [` +
		strings.Repeat(`provider "anyuid": Forbidden: not usable by user or serviceaccount, `, 8)
	const user = "provider restricted-v2: .containers[0].runAsUser: Invalid value: 1000: must be in the ranges: [1000680000, 1000689999]]"

	for name, test := range map[string]struct {
		event    string
		before   func(a *api, l gat.Login, job gat.JobID)
		state    gat.State
		replaced bool
	}{
		"user refused": {refusal + user, nil, gat.Queued, true},
		"other cause":  {refusal + "seccomp may not be set]", nil, gat.Held, false},
		"cancelled":    {refusal + user, func(_ *api, l gat.Login, job gat.JobID) { l.Cancel(t.Context(), job) }, gat.Held, false},
		"creation fails": {refusal + user, func(a *api, _ gat.Login, _ gat.JobID) {
			a.change(func() { a.lose = func(r *http.Request) bool { return r.Method == http.MethodPost } })
		}, gat.Failed, false},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAPI(t)
			l := a.open(t)
			submit := func() gat.JobID {
				ids, err := l.Submit(t.Context(), job)
				if err != nil {
					t.Fatal(err)
				}
				return ids[0]
			}
			stored := func(collection string, job gat.JobID) (body []byte) {
				a.change(func() { body = a.objects[collection+"/"+string(job)] })
				return body
			}
			lacksUser := func(job gat.JobID) bool {
				manifest := stored("jobs", job)
				hasID := bytes.Contains(manifest, []byte("runAsUser")) || bytes.Contains(manifest, []byte("runAsGroup"))
				return !hasID && bytes.Contains(manifest, []byte(`"runAsNonRoot":true`))
			}

			first := submit()
			secret := stored("secrets", first)
			a.change(func() {
				a.objects["secrets/"+string(first)] = []byte("owned by the refused Job")
				a.items = listing("", test.event)
				a.items["jobs"] = strings.ReplaceAll(a.items["jobs"], id, string(first))
			})
			if test.before != nil {
				test.before(a, l, first)
			}
			all, err := l.Status(t.Context(), first)
			if err != nil || all[0].State != test.state || lacksUser(first) != test.replaced {
				t.Fatalf("got %+v, error %v and the Job %s; want %v", all, err, stored("jobs", first), test.state)
			}
			if !test.replaced {
				return
			}

			if got := stored("secrets", first); !bytes.Equal(got, secret) {
				t.Errorf("the new Job has the Secret %s, want %s", got, secret)
			}
			if !lacksUser(submit()) {
				t.Error("a later job has a user ID")
			}
			if all, err := l.Status(t.Context(), first); err != nil || all[0].State != gat.Held {
				t.Errorf("after a second refusal, got %+v and error %v, want a held job", all, err)
			}
		})
	}
}
