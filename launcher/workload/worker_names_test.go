package workload

import "testing"

func TestNamesWorker(t *testing.T) {
	for text, want := range map[string]bool{
		`python3 worker.py worker-0 7000`:           true,
		`MANAGER = "worker-0"`:                      true,
		`--manager=worker-0`:                        true,
		`curl http://worker-0/file`:                 true,
		`nc worker-$i 7000`:                         true,
		`join worker-${i}:$port`:                    true,
		`getent hosts worker-$((1-ZORILLA_RANK))`:   true,
		`peer = (f"worker-{(rank + 1) % 3}", 7000)`: true,
		`s.connect(("worker-" + str(i), port))`:     true,
		`host := fmt.Sprintf("worker-%d", i)`:       true,

		`cat zorilla-last/worker-0`:              false,
		`cat worker-0/stdout`:                    false,
		`hostname > worker-$ZORILLA_RANK.log`:    false,
		`open("worker-0.txt")`:                   false,
		`--max-worker-0 coworker-1`:              false,
		"host = 1\nThread(name=f\"worker-{i}\")": false,
		`echo worker-$ZORILLA_RANK`:              false,
		`--worker-class sync --host h`:           false,
	} {
		if got := namesWorker([]byte(text)); got != want {
			t.Errorf("namesWorker(%q) = %v, want %v", text, got, want)
		}
	}
}
