// Package faults tests that Polylog keeps its promises when processes, disks, links, clocks or
// operators fail.
//
//	crash*, *_kill*           a broker or a client is killed again and again
//	chaos*                    a script of faults befalls three nodes
//	failover*, second*        a cluster goes on without a node, heals, and bears the next loss
//	sick*, short*, clock*     disks hang, links are thin or cut, and a clock is wrong
//	disk_alarm*, *damage*     disks are full, and bytes flip
//	join*, member*, rolling*  nodes come, leave and restart
//	nine*                     nine nodes join, fail and restart
//	mistakes*, recovery*      an operator errs, or restores a broker by the manual
//
// The crash and chaos tests share the clients in workload_test.go and the rules in ledger_test.go.
// Start reading there.
package faults
