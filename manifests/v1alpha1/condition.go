package v1alpha1

// ConditionStatus is one of True, False and Unknown.
type ConditionStatus string

// The values of a condition.
const (
	ConditionTrue    ConditionStatus = "True"
	ConditionFalse   ConditionStatus = "False"
	ConditionUnknown ConditionStatus = "Unknown"
)

// Condition is one aspect of an object's state. Its fields have the same JSON names and meaning as
// in Kubernetes' metav1.Condition. A condition is up to date only if its ObservedGeneration equals
// the object's generation.
type Condition struct {
	// Type names the aspect, such as Ready.
	Type string `json:"type"`
	// Status says whether the condition holds.
	Status ConditionStatus `json:"status"`
	// ObservedGeneration is the generation of the object for which the condition was computed.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// LastTransitionTime is when Status last changed.
	LastTransitionTime Time `json:"lastTransitionTime"`
	// Reason is a CamelCase word that programs can check. Message is a sentence for users.
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// SetCondition adds c to conditions, or replaces the one with the same type. It keeps the old
// LastTransitionTime if the status is the same. It reports whether anything changed.
func SetCondition(conditions *[]Condition, c Condition) bool {
	for i := range *conditions {
		old := &(*conditions)[i]
		if old.Type != c.Type {
			continue
		}
		if old.Status == c.Status {
			c.LastTransitionTime = old.LastTransitionTime
		}
		if *old == c {
			return false
		}
		*old = c
		return true
	}
	*conditions = append(*conditions, c)
	return true
}

// FindCondition returns a pointer to the condition of the given type in conditions, or nil.
func FindCondition(conditions []Condition, conditionType string) *Condition {
	for i := range conditions {
		if conditions[i].Type == conditionType {
			return &conditions[i]
		}
	}
	return nil
}

// IsConditionTrue reports whether the condition of the given type exists and is True.
func IsConditionTrue(conditions []Condition, conditionType string) bool {
	c := FindCondition(conditions, conditionType)
	return c != nil && c.Status == ConditionTrue
}
