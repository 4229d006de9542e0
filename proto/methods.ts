/** Adds gRPC method paths to the generated service definitions. */

interface ServiceDefinition {
  readonly fullName: string;
  readonly methods: Readonly<Record<string, { readonly name: string }>>;
}

/** The methods of a service, keyed by generated name, each with its `path` (such as "/etcdserverpb.KV/Range"). */
export type MethodsOf<Service extends ServiceDefinition> = {
  readonly [Name in keyof Service["methods"]]: Service["methods"][Name] & { readonly path: string };
};

export function methodsOf<Service extends ServiceDefinition>(service: Service): MethodsOf<Service> {
  const entries = Object.entries(service.methods).map(([name, method]) => {
    return [name, { ...method, path: `/${service.fullName}/${method.name}` }] as const;
  });
  // The keys are those of `methods`, which the return type of `Object.fromEntries` cannot express.
  return Object.fromEntries(entries) as MethodsOf<Service>;
}
