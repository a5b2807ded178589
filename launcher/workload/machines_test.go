package workload_test

import (
	"reflect"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// A running session must not ignore a setting silently, including one that is added later.
func TestSettingsNeedNewSession(t *testing.T) {
	t.Parallel()
	for field, sample := range reflect.ValueOf(controltest.Filled[workload.Settings]("x")).Fields() {
		var m workload.Machines
		reflect.ValueOf(&m.Settings).Elem().FieldByIndex(field.Index).Set(sample)

		mayBeIgnored := field.Name == "Verbose" // -v also changes the display of a job
		if flag := workload.FlagNeedingNewSession(&m); (flag == "") != mayBeIgnored {
			t.Errorf("Settings.%s: FlagNeedingNewSession returns %q", field.Name, flag)
		}
	}
}
