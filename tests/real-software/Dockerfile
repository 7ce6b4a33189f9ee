# Stand-ins for Docker Hub's official images, from Debian's and conda-forge's packages. Each switches to its own user.
FROM scratch AS ubuntu
ADD base.tar /
RUN printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d && apt-get update -qq
CMD ["/bin/bash"]

FROM ubuntu AS nginx
RUN DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends nginx && ln -sf /dev/stdout /var/log/nginx/access.log
EXPOSE 80
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]

FROM nginx AS nginx-old
RUN echo 'the old nginx' >/var/www/html/index.html

FROM ubuntu AS redis
RUN DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends redis-server
VOLUME /data
WORKDIR /data
CMD chown redis . && exec setpriv --reuid redis --regid redis --clear-groups redis-server --protected-mode no

FROM ubuntu AS postgres
RUN export DEBIAN_FRONTEND=noninteractive && apt-get install -y -qq --no-install-recommends postgresql-common && \
    echo 'create_main_cluster = false' >>/etc/postgresql-common/createcluster.conf && \
    apt-get install -y -qq --no-install-recommends postgresql-17
ENV PATH=/usr/lib/postgresql/17/bin:/usr/sbin:/usr/bin PGDATA=/var/lib/postgresql/data
VOLUME /var/lib/postgresql/data
STOPSIGNAL SIGINT
COPY start-postgres /usr/bin/
CMD ["start-postgres"]

FROM ubuntu AS prometheus
RUN DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends prometheus
USER prometheus
ENTRYPOINT ["prometheus"]

FROM ubuntu AS traefik
COPY traefik /usr/bin/
ENTRYPOINT ["traefik"]
