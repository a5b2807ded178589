package process

import "runtime"

func measure() Capacity { return Capacity{Cores: runtime.NumCPU()} }
