package etcdapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// jsonError is the body of an error response. etcd 3.4 sends all three fields, and Patroni 3.0.2
// recognizes an error only by the text in `error`. etcd 3.6 omits `error`, and later versions of
// Patroni read `message`.
type jsonError struct {
	Error   string     `json:"error"`
	Code    codes.Code `json:"code"`
	Message string     `json:"message"`
}

// jsonStreamError is an error inside a stream. Patroni 3.0.2 needs grpc_code, message and
// http_code, but the generated gateway would send the status only as code.
type jsonStreamError struct {
	Code     int32  `json:"code"`
	GRPCCode int32  `json:"grpc_code"`
	HTTPCode int    `json:"http_code"`
	Message  string `json:"message"`
}

// marshaler produces etcd's JSON format: field names as in the protocol, 64-bit numbers as strings,
// and no fields with a zero value. Omitting zero values is a safety rule, because Patroni treats
// "TTL":"0" as true and would believe that an expired lease is alive.
type marshaler struct{ runtime.JSONPb }

func newMarshaler() *marshaler {
	return &marshaler{runtime.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: false},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}}
}

// Marshal encodes a response or one chunk of a stream. An error chunk is encoded as a
// jsonStreamError.
func (m *marshaler) Marshal(v any) ([]byte, error) {
	if chunk, ok := v.(map[string]proto.Message); ok {
		if st, ok := chunk["error"].(*spb.Status); ok {
			return json.Marshal(map[string]jsonStreamError{"error": {
				Code:     st.Code,
				GRPCCode: st.Code,
				HTTPCode: runtime.HTTPStatusFromCode(codes.Code(st.Code)),
				Message:  st.Message,
			}})
		}
	}
	if chunk, ok := v.(map[string]any); ok && len(chunk) == 1 {
		// The result is wrapped here, because the library would parse the encoded message again to
		// wrap it.
		if res, ok := chunk["result"].(proto.Message); ok {
			raw, err := m.MarshalAppend(append(make([]byte, 0, 1<<10), `{"result":`...), res)
			return append(raw, '}'), err
		}
	}
	return m.JSONPb.Marshal(v)
}

// newGateway returns the handler for /v3/, which translates JSON requests into in-process calls of
// the gRPC services.
func newGateway(ctx context.Context, a *api) (http.Handler, error) {
	conn := &inProcessConn{
		api:     a,
		calls:   map[string]func(context.Context, func(any) error) (any, error){},
		streams: map[string]func(grpc.ServerStream) error{},
	}
	a.registerServices(conn)
	mux := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, newMarshaler()),
		runtime.WithErrorHandler(writeJSONError),
		runtime.WithStreamErrorHandler(convertStreamError),
		runtime.WithMetadata(connectionMetadata),
		runtime.WithIncomingHeaderMatcher(func(header string) (string, bool) {
			name, pass := runtime.DefaultHeaderMatcher(header)
			return name, pass && mayClientSetField(name)
		}),
	)
	err := errors.Join(
		gw.RegisterKVHandlerClient(ctx, mux, pb.NewKVClient(conn)),
		gw.RegisterWatchHandlerClient(ctx, mux, pb.NewWatchClient(conn)),
		gw.RegisterLeaseHandlerClient(ctx, mux, pb.NewLeaseClient(conn)),
		gw.RegisterClusterHandlerClient(ctx, mux, pb.NewClusterClient(conn)),
		gw.RegisterMaintenanceHandlerClient(ctx, mux, pb.NewMaintenanceClient(conn)),
		gw.RegisterAuthHandlerClient(ctx, mux, pb.NewAuthClient(conn)),
	)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		pending := new(pendingResponse)
		defer pending.releaseMemory()
		mux.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), pendingResponseKey{}, pending)))
	}), err
}

// writeJSONError writes the response to a failed JSON request. If the client should try another
// witness, it aborts the connection instead.
func writeJSONError(
	_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error,
) {
	st := status.Convert(err)
	abortIfUnavailable(st)
	body, err := json.Marshal(jsonError{Error: st.Message(), Code: st.Code(), Message: st.Message()})
	if err != nil {
		panic(err) // Encoding strings and a number cannot fail.
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(runtime.HTTPStatusFromCode(st.Code()))
	_, _ = w.Write(body) // A write error means that the client is gone.
}

// convertStreamError returns the status with which a JSON stream ends. If the client should try
// another witness, it aborts the connection instead.
func convertStreamError(_ context.Context, err error) *status.Status {
	st := status.Convert(err)
	abortIfUnavailable(st)
	return st
}

// abortIfUnavailable aborts the HTTP connection if this witness has no Raft leader or has timed
// out, because another witness may succeed. Patroni changes servers when a connection breaks, but
// older versions do not after an error response. net/http recovers the panic.
func abortIfUnavailable(st *status.Status) {
	if st.Code() == codes.Unavailable || st.Code() == codes.DeadlineExceeded {
		panic(http.ErrAbortHandler)
	}
}
