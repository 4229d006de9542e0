{{/*
Refuses an upgrade that would cost the installed release a member or its quorum. The argument is a list of the root context and the checksum
of the new pod template. Without access to the cluster, as in "helm template", "lookup" finds nothing. It must not read nodes: a namespace's
administrator may not, and a denied "lookup" fails the upgrade.
*/}}
{{- define "litecd.validateUpgrade" -}}
{{- $root := first . }}
{{- $replicas := int $root.Values.replicas }}
{{- $installed := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $root.Release.Name }}
{{- $before := dig "spec" "replicas" 0 $installed | int }}
{{- $members := min $replicas $before }}
{{- $isChanged := ne (last .) (dig "metadata" "annotations" "checksum/pod-template" "" $installed) }}
{{- $rolls := and $isChanged (ne (dig "spec" "updateStrategy" "type" "" $installed) "OnDelete") }}
{{- $nodes := list }}
{{- $unready := list }}
{{- $outage := "" }}
{{- range $ordinal := until (ternary 0 $before (eq $replicas 0)) }}
{{- $name := printf "%s-%d" $root.Release.Name $ordinal }}
{{- $pod := lookup "v1" "Pod" $root.Release.Namespace $name }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end }}
{{- end }}
{{- if lt $ordinal $replicas }}
{{- with dig "spec" "nodeName" "" $pod }}{{ $nodes = append $nodes . }}{{ end }}
{{- /* A rolling update goes from the last pod to the first. Before it stops a pod, it waits only for those that it has replaced. */}}
{{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) }}
{{- $unready = append $unready $name }}
{{- else if and $unready (le (sub $members (add1 (len $unready))) (div $members 2)) }}
{{- $outage = printf "stop %s while %s is not ready" $name (join " or " $unready) }}
{{- end }}
{{- else if $isReady }}
{{- /* The pod of a removed member is not ready. */}}
{{- fail (printf "%s is still a member, and would count toward the quorum without its pod: run \"litectl member remove %s\" before you lower replicas" $name $name) }}
{{- end }}
{{- end }}
{{- if and $isChanged (eq ($root.Values.spread | default "required") "required") (lt (len (uniq $nodes)) (min 3 (len $nodes))) }}
{{- fail (printf "members share a node (the pods are on %s), so a restarted pod could stay Pending: pass --set spread=preferred, or first move the members to three nodes" (join ", " $nodes)) }}
{{- end }}
{{- if and $rolls $outage }}
{{- fail (printf "this upgrade would %s, and lose the quorum: wait until the pods are ready, or see \"Change the pods' settings\" in docs/guides/kubernetes.md" $outage) }}
{{- end }}
{{- end }}
