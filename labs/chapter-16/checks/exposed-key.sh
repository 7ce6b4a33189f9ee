# Lists the services and configs that expose the stock key.
# shellcheck shell=sh

for service in $(docker service ls --format '{{.Name}}'); do
  docker service inspect "$service" --format '{{json .Spec.TaskTemplate.ContainerSpec}}' |
  awk -v name="$service" '/black tea, no sugar/ || name != "station_stock" && /"SecretID"|"Source":".lab.?"|stock[.]key/ { print "the service " name }'
done
for config in $(docker config ls --format '{{.Name}}'); do
  if docker config inspect --pretty "$config" | grep -q 'black tea, no sugar'; then echo "the config $config"; fi
done
