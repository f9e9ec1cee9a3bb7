package config

import (
	"errors"
	"net"
	"os"
)

// Kubernetes returns the address of the API server, and the folder with the files of the service
// account, as Kubernetes provides them in a Pod. There is no default address.
func (c *Config) Kubernetes() (address, account string, err error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return "", "", errors.New("KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set; run the controller in a Pod")
	}
	return net.JoinHostPort(host, port), "/var/run/secrets/kubernetes.io/serviceaccount", nil
}
