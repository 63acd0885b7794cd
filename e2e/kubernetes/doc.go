// Package kubernetes tests the Helm chart. The tests whose names begin with TestChart only render
// it, and scripts/chart.sh runs them. TestOnKubernetes installs it on the real Kubernetes of
// scripts/kubernetes.sh, and is the part kubernetes of make soak.
package kubernetes
