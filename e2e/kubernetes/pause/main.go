// Pause holds the namespaces of a pod until it is told to stop. It stands in for Kubernetes' pause
// image, which the test cannot pull.
package main

import (
	"os"
	"os/signal"
	"syscall"
)

func main() {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM)
	<-stop
}
