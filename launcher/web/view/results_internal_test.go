package view

import "testing"

// An axis is logarithmic only for values that span orders of magnitude.
func TestScaleOfAxis(t *testing.T) {
	for _, tt := range []struct {
		values []float64
		want   string
	}{
		{[]float64{100, 300, 600, 900}, "linear"},
		{[]float64{1, 2, 4, 8, 16, 32}, "linear"},
		{[]float64{1, 250, 500, 750, 1000}, "linear"},
		{[]float64{1e-4, 1e-3, 1e-2}, "log"},
		{[]float64{0, 1e-3, 1}, "linear"},
		{[]float64{0, 1e-5, 1e-4, 1e-3, 1e-2, 1e-1}, "log"},
		{[]float64{0, 1, 250, 500, 750, 1000}, "linear"},
	} {
		a := axis{scale: "linear", x: tt.values}
		a.divide()
		if a.scale != tt.want {
			t.Errorf("the scale for %v is %s, want %s", tt.values, a.scale, tt.want)
		}
	}
}

func TestGoalOfMetric(t *testing.T) {
	for name, want := range map[string]string{
		"test.mAP":     "max",
		"success_rate": "max",
		"valAccuracy":  "max",
		"success_time": "min",
		"energy":       "min",
	} {
		if got := goalOf(name); got != want {
			t.Errorf("the goal for %s is %s, want %s", name, got, want)
		}
	}
}
