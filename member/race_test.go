//go:build race

package member

func init() { raceDetector = true }
