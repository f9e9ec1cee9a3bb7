package controller

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// StartFromFile implements POST /cluster/start for a controller without clusters. It applies the
// file of Options.FindFile, starts all nodes, and returns the file's path. If there is no such file,
// or there is a cluster already, it does nothing and returns "".
func (c *Controller) StartFromFile(ctx context.Context) (path string, err error) {
	clusters, err := c.pickClusters("")
	if err != nil || len(clusters) > 0 || c.o.FindFile == nil {
		return "", err
	}
	file := c.o.FindFile()
	if file == nil {
		return "", nil
	}
	if path, err = filepath.Abs(file.Name); err != nil {
		return "", err
	}
	documents, err := file.Read()
	if err != nil {
		return "", v1alpha1.NewStatus(v1alpha1.ReasonConflict, "cannot create a cluster from %s: %v", path, err)
	}
	manifests.Place(documents, nil, proc.PortFree)
	for _, d := range documents {
		if cl, ok := d.Object.(*v1alpha1.Cluster); ok {
			if _, err := c.PutCluster(cl, false); err != nil {
				return "", inFile(path, d, err)
			}
			c.log.Info("cluster created from a file", "cluster", cl.Name, "file", path)
		}
	}
	if err := c.StartAll(ctx, ""); err != nil {
		return "", err
	}
	for _, d := range documents {
		if t, ok := d.Object.(*v1alpha1.Topic); ok {
			if _, err := c.PutTopic(ctx, t.Namespace, t, false); err != nil {
				return "", inFile(path, d, err)
			}
		}
	}
	return path, nil
}

// inFile adds the place of a document to an API error.
func inFile(path string, d manifests.Document, err error) error {
	if status, ok := errors.AsType[*v1alpha1.Status](err); ok {
		return v1alpha1.NewStatus(status.Reason, "%s:%d: %s", path, d.Line, status.Message)
	}
	return fmt.Errorf("%s:%d: %w", path, d.Line, err)
}
