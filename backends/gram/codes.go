package gram

import (
	"cmp"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat"
)

// Code is an error number of the GRAM protocol.
type Code int

// The codes that the backend handles specially.
const (
	codeNotAuthorized Code = 7
	codeCancelled     Code = 8
	codeNotCancelled  Code = 31
	codeNoManager     Code = 47
	codeNoService     Code = 93
	codeWrongState    Code = 94
	codeAwaitsCommit  Code = 110
	codeNoStateFile   Code = 121
	codeNoJob         Code = 156
)

func (c Code) Error() string {
	return fmt.Sprintf("GRAM error %d: %s", int(c), cmp.Or(descriptions[c], "unknown error code"))
}

const diskFullHint = "check that the site's disks have free space and that your home directory there is below its quota"

// explain returns the code as an error with a class and a hint. The detail may be text from the site.
func (c Code) explain(detail string) error {
	e := &gat.Error{Class: gat.Permanent, Err: c}
	if detail != "" {
		e.Err = fmt.Errorf("%w: %.300q", c, detail)
	}

	switch c {
	case 3, 10, 12, 31, 32, 71, 79, 94, 111, 124:
		e.Class = gat.Transient
	case 6, 7, 162, 164, 165, 167:
		e.Class = gat.Denied
	case 131:
		e.Class = gat.Denied
		e.Hint = "run grid-proxy-init; if the proxy is new, compare the output of `date -u` here and at the site"
	case 93:
		e.Class = gat.NotFound
		e.Hint = "end the URL with the name of the site's job manager, such as /jobmanager-slurm, /jobmanager-sge or /jobmanager-fork"
	case 1, 36, 48, 134, 138, 147, 148:
		e.Class = gat.Invalid
		e.Hint = "correct the RSL attributes with --set native=NAME=VALUE"
	case 14, 35, 37, 38, 87, 102:
		e.Class = gat.Invalid
	case 17, 24:
		e.Hint = "check the queue, account, cores, memory and walltime that the job requests; also " + diskFullHint
	case 22, 28, 29, 30, 47, 75, 76, 123, 158:
		e.Hint = diskFullHint
	}
	return e
}

var descriptions = map[Code]string{
	1:   "the job manager does not know an attribute of the job",
	2:   "the request is invalid",
	3:   "the site has too few resources",
	4:   "the job's directory does not exist",
	5:   "the job's program does not exist",
	6:   "the account has too little credit",
	7:   "the site does not authorize you",
	8:   "you cancelled the job",
	9:   "the site cancelled the job",
	10:  "the transfer of a message failed",
	11:  "the job's input file does not exist",
	12:  "the connection failed",
	13:  "the job's max_time is invalid",
	14:  "the job's count is invalid",
	15:  "the job's description is empty",
	16:  "the job manager cannot listen on a port",
	17:  "the scheduler rejected the job, or could not start it",
	18:  "the job's paradyn is invalid",
	19:  "the job's job_type is invalid",
	20:  "the job's gram_my_job is invalid",
	21:  "the scheduler's adapter cannot find its arguments",
	22:  "the job manager cannot create its files",
	23:  "the job has an invalid state",
	24:  "the scheduler rejected the job, or its adapter returned an invalid response",
	25:  "the scheduler's adapter returned an invalid status",
	26:  "the job manager does not support this job_type",
	27:  "the job manager does not implement the request",
	28:  "the job manager cannot write the job's script",
	29:  "the job manager cannot find your proxy",
	30:  "the job manager cannot open your proxy",
	31:  "the scheduler did not cancel the job",
	32:  "the job manager is out of memory",
	33:  "communication between jobs did not start",
	34:  "communication between jobs was not set up",
	35:  "the job's host_count is invalid",
	36:  "the job manager does not support an attribute of the job",
	37:  "the job's queue is invalid",
	38:  "the job's project is invalid",
	39:  "the RSL has a variable that is not defined",
	40:  "the job's environment is invalid",
	41:  "the dry run succeeded",
	42:  "the RSL is empty",
	43:  "the job's program was not transferred",
	44:  "the job's input was not transferred",
	45:  "the job manager has an invalid type",
	46:  "the job manager got invalid arguments",
	47:  "the gatekeeper cannot run the job manager",
	48:  "the RSL cannot be parsed",
	49:  "the site uses a different version of the GRAM protocol",
	50:  "the job's arguments cannot be evaluated",
	51:  "the job's count cannot be evaluated",
	52:  "the job's directory cannot be evaluated",
	53:  "the job's dry_run cannot be evaluated",
	54:  "the job's environment cannot be evaluated",
	55:  "the job's executable cannot be evaluated",
	56:  "the job's host_count cannot be evaluated",
	57:  "the job's job_type cannot be evaluated",
	58:  "the job's max_time cannot be evaluated",
	59:  "the job's gram_my_job cannot be evaluated",
	60:  "the job's paradyn cannot be evaluated",
	61:  "the job's project cannot be evaluated",
	62:  "the job's queue cannot be evaluated",
	63:  "the job's stderr cannot be evaluated",
	64:  "the job's stdin cannot be evaluated",
	65:  "the job's stdout cannot be evaluated",
	66:  "the job manager cannot open the scheduler's adapter",
	67:  "the job manager cannot create a pipe",
	68:  "the job manager cannot set up a file descriptor",
	69:  "the job manager cannot name a file for standard output",
	70:  "the job manager cannot name a file for standard error",
	71:  "the job manager cannot start a process",
	72:  "the job's program is not executable",
	73:  "the job manager cannot open standard output",
	74:  "the job manager cannot open standard error",
	75:  "the job manager cannot store your proxy",
	76:  "the job manager cannot open its cache",
	77:  "the job manager cannot add the callback contact",
	78:  "the job manager does not know the callback contact",
	79:  "the job manager cannot be reached",
	80:  "the job contact is invalid",
	81:  "the job has no program",
	82:  "the job manager lacks Condor's architecture",
	83:  "the job manager lacks Condor's operating system",
	84:  "the job's min_memory cannot be evaluated",
	85:  "the job's max_memory cannot be evaluated",
	86:  "the job's min_memory is invalid",
	87:  "the job's max_memory is invalid",
	88:  "an HTTP message cannot be framed",
	89:  "an HTTP message has an invalid frame",
	90:  "a message cannot be encoded",
	91:  "a message cannot be decoded",
	92:  "the job manager does not know the query",
	93:  "the gatekeeper has no such job manager",
	94:  "the job's state does not allow the request",
	95:  "the callback does not exist",
	96:  "the gatekeeper's contact is invalid",
	97:  "the site lacks the program poe",
	98:  "the site lacks the program mpirun",
	99:  "the job's start_time cannot be evaluated",
	100: "the job's reservation_handle cannot be evaluated",
	101: "the job's max_wall_time cannot be evaluated",
	102: "the job's max_wall_time is invalid",
	103: "the job's max_cpu_time cannot be evaluated",
	104: "the job's max_cpu_time is invalid",
	105: "the scheduler's adapter does not exist",
	106: "the scheduler's adapter is not executable",
	107: "the signal did not reach the job",
	108: "the job manager does not know the signal",
	109: "the scheduler returned no job ID",
	110: "the job manager is waiting for the commit signal",
	111: "the job manager timed out waiting for the commit signal",
	112: "the job's save_state cannot be evaluated",
	113: "the job's restart cannot be evaluated",
	114: "the job's two_phase cannot be evaluated",
	115: "the job's two_phase is invalid",
	116: "the job's stdout_position cannot be evaluated",
	117: "the job's stdout_position is invalid",
	118: "the job's stderr_position cannot be evaluated",
	119: "the job's stderr_position is invalid",
	120: "the job manager cannot restart the job",
	121: "the job has no state file",
	122: "the job manager cannot read the job's state file",
	123: "the job manager cannot write the job's state file",
	124: "the job's previous job manager is still running",
	125: "the job manager reached its time limit",
	126: "the job manager does not know whether the job was submitted",
	127: "the job's remote_io_url cannot be evaluated",
	128: "the job manager cannot write the file for remote_io_url",
	129: "the size of standard output or standard error differs from the expected size",
	130: "the job manager was stopped, but the job is still running",
	131: "your proxy certificate has expired, or expires within ten minutes",
	132: "the old job manager did not submit the job",
	133: "the job manager expects no commit",
	134: "an attribute for the scheduler cannot be evaluated",
	135: "a file was not transferred to the site",
	136: "the job's scratch_dir is invalid",
	137: "the job's cache cannot be evaluated",
	138: "an attribute is not allowed in a submission",
	139: "an attribute is not allowed in an update of the output",
	140: "an attribute is not allowed in a restart",
	141: "the job's file_stage_in cannot be evaluated",
	142: "the job's file_stage_in_shared cannot be evaluated",
	143: "the job's file_stage_out cannot be evaluated",
	144: "the job's gass_cache cannot be evaluated",
	145: "the job's file_clean_up cannot be evaluated",
	146: "the job's scratch_dir cannot be evaluated",
	147: "an attribute for the scheduler is invalid",
	148: "a required attribute is missing",
	149: "the job's gass_cache is invalid",
	150: "the job's save_state is invalid",
	151: "the job manager cannot open its list of attributes",
	152: "the job manager cannot read its list of attributes",
	153: "the job's proxy_timeout cannot be evaluated",
	154: "the job's proxy_timeout is invalid",
	155: "a file was not transferred from the site",
	156: "the job manager does not know the job",
	157: "the proxy was not delegated",
	158: "the job manager cannot lock its state",
	159: "the client passed an invalid attribute",
	160: "the client passed an empty parameter",
	161: "the job's output is still being sent",
	162: "the site's authorization service denies the request",
	163: "the site's authorization service failed",
	164: "the site's authorization service denies access to the job",
	165: "the site's authorization service denies the program",
	166: "the job's username cannot be evaluated",
	167: "the job would not run under the account in username",
}
