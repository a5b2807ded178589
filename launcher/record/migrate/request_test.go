package migrate_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
)

func TestRequest(t *testing.T) {
	for old, want := range map[string]string{
		`{"v":7,"spec":{"unsaved_env":["A"]}}`:                  `{"v":7,"spec":{"unsaved_env":["A"]}}`,
		`{"machines":{"lease":9007199254740993}}`:               `{"machines":{"lease":9007199254740993},"v":1}`,
		`{"spec":{"env":["A","B"],"unsaved_env":["A"]}}`:        `{"spec":{"env":["B"],"omitted":[{"flag":"env","value":"A=VALUE"}]},"v":1}`,
		`{"spec":{"command":["x","--env","A=..."]}}`:            `{"spec":{"command":["x","--env","A=..."],"env":null,"omitted":[{"flag":"command"}]},"v":1}`,
		`{"spec":{"command":["A=..."],"earlier":{"run":"ab"}}}`: `{"spec":{"command":["A=..."],"earlier":{"run":"ab"}},"v":1}`,
	} {
		if got, err := migrate.Request([]byte(old)); err != nil || string(got) != want {
			t.Errorf("Request(%s) = %s, %v; want %s", old, got, err, want)
		}
	}
}
