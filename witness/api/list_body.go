package api

// More is part of a list that has pages.
type More struct {
	Next string `json:"next,omitempty" doc:"there is more: ask again with this as cursor"`
}
