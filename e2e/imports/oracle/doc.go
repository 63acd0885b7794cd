// Package oracle tests a migration by comparing it with the same workload on a single broker.
//
// From a seed, the test generates a workload: a set of services (a "company") and operator actions
// that use the source broker's features. The workload runs twice: on the source broker alone, and
// while `polylog import` migrates it. The simulated operator follows the manual and trusts the
// command's output. Each service must receive the same messages in both runs.
//
// A difference is accepted in two cases. Either the run put that specific message at risk and the
// status warned about its queue, topic or group in advance, or the manual documents the exception
// (an "excuse"). Each run reports how often each exception applied.
//
// judge_test.go and operator_test.go are shared by all sources. Each source has its own files for
// the generator, the clients, the steps and the manual's procedure.
//
// The files gate*_test.go test the check `import status -may-move`. A service that migrates after
// the check passes must lose nothing. If the check fails and the operator follows its advice, it
// must pass within a minute.
//
// merger_test.go runs both importers at once. It draws bound and paired topics, links that Polylog
// already has, and user and topic names that collide.
//
// Most of these tests use real processes and real time, so they run in `make soak PARTS=import`:
//
//	POLYLOG_SOAK=1 go test -v -parallel 10 -run TestPolylogAsKafkaMovesInAsOne ./e2e/imports/oracle
package oracle
