/**
 * The public API of `litecd/discovery`: service registration and discovery.
 *
 * @module litecd/discovery
 */

export {
  endpoints,
  type RegisterOptions,
  register,
  type ServiceEndpoint,
  type ServiceRegistration,
} from "./register.js";
export { registerEtcdResolver } from "./resolver.js";
export { type TrackOptions, trackEndpoints } from "./track-endpoints.js";
