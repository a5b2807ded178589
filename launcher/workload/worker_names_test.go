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
		`print(socket.gethostbyname("worker-0"))`:   true,
		`echo $(getent hosts worker-0)`:             true,
		`echo hello | nc worker-0 $PORT`:            true,
		`cd run && ./worker worker-0 >log`:          true,
		`echo worker-0:7000 >manager`:               true,
		`hostname = "worker-0" # the manager`:       true,
		`if rank > 0: manager = "worker-0"`:         true,
		`urlopen("http://worker-0")`:                true,

		`os.path.join("zorilla-last", "worker-0", "stdout")`: false,
		`Path(out) / "worker-0" / "stdout"`:                  false,
		`cd worker-0 && make`:                                false,
		`./sim > worker-1`:                                   false,
		`train() # worker-0 saves the model`:                 false,
		`// as in worker-0:7000`:                             false,
		`Thread(name="worker-1")`:                            false,
		`print(f"worker-{rank} runs on {host}")`:             false,
		`log.info("worker-0 has started")`:                   false,
		`echo "worker-$ZORILLA_RANK on $HOSTNAME"`:           false,
		`curl https://worker-1.example.org/data`:             false,
		`./plot worker-0/stdout`:                             false,
		`./plot worker-0.txt`:                                false,
		`label = f"worker-{i}"`:                              false,
		`cat zorilla-last/worker-0`:                          false,
		`cat worker-0/stdout`:                                false,
		`hostname > worker-$ZORILLA_RANK.log`:                false,
		`open("worker-0.txt")`:                               false,
		`--max-worker-0 coworker-1`:                          false,
		"host = 1\nThread(name=f\"worker-{i}\")":             false,
		`echo worker-$ZORILLA_RANK`:                          false,
		`--worker-class sync --host h`:                       false,
	} {
		if got := namesWorker([]byte(text)); got != want {
			t.Errorf("namesWorker(%q) = %v, want %v", text, got, want)
		}
	}
}
